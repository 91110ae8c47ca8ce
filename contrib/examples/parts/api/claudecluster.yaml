name: api
install: npm ci
build: npm run build
run: node dist/server.js
releaseCommand: node dist/migrate.js
health: /api/health
smoke: [/api/orders]
env: { NODE_ENV: production }
internal: true
database: postgres
redis: true
processes: { worker: node dist/worker.js }
environments: { staging: {} }
