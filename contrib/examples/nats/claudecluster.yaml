name: nats
run: [bin/start]
hosts: [host1, host2, host3]
packages: [nats-server, curl, jq]
requires: [APP_PASSWORD, ROUTE_PASSWORD]
health: http://127.0.0.1:8222/healthz?js-enabled-only=true
stopSignal: SIGINT
# There is no stepDown: the server hands over its Raft groups when it stops.
quorum:
  status: [bin/status]
