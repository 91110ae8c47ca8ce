# An etcd for your applications, apart from claudecluster's own on ports 2379 and 2380.
# It has neither TLS nor passwords: let only trusted machines reach ports 2479 and 2480.
name: kv
run: [bin/start]
hosts: [host1, host2, host3]
packages: [etcd-server, etcd-client]
port: 2479
health: /health
quorum:
  status: [bin/status]
  stepDown: [bin/step-down]
env:
  PEER_PORT: 2480
  ETCD_AUTO_COMPACTION_RETENTION: 1h
