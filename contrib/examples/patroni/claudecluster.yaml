# Patroni keeps its lock in the service of ../etcd: deploy that first. It must not use claudecluster's own etcd.
name: postgres
run: [bin/start]
hosts: [host1, host2, host3]
packages: [patroni, postgresql, python3-etcd, libnss-systemd, curl, jq]
requires: [PATRONI_SUPERUSER_PASSWORD, PATRONI_REPLICATION_PASSWORD, PATRONI_RESTAPI_PASSWORD]
health: http://127.0.0.1:8008/health
# A new replica first copies the database.
ready: 10m
stop: 2m
quorum:
  status: [bin/status]
  stepDown: [bin/step-down]
