name: shop
run: node server.js
port: 3000
health: /healthz
ready: 10s
drain: 3s
soak: 3s
settle: 3s
