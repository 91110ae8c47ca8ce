name: shop
run: node server.js
port: 3000
health: /healthz
ready: 10s
drain: 2s
soak: 2s
settle: 2s
