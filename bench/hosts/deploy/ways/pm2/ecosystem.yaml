# Cluster mode lets `pm2 reload` start the new process before it stops the old one.
apps:
  - name: shop
    cwd: /srv/shop/current
    script: server.js
    exec_mode: cluster
    instances: 1
    # pm2 stops the old process when the new one listens, or after this time.
    listen_timeout: 10000
    kill_timeout: 5000
    env: { PORT: 3000 }
