name: shop
run: node server.js
port: 3000
health: /healthz
env:
  NODE_ENV: production
