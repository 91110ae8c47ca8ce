#!/bin/bash
# A rolling update over SSH: back up the release, copy the new one, restart, check health, and roll back on failure.
# Usage: update.sh RELEASE BUILD HEALTH_SECONDS SOAK_SECONDS HOST...
set -u
release=$1 build=$2 health=$3 soak=$4
shift 4
dist=/opt/claudecluster/dist

healthy() {
  ssh "root@$1" curl -sf http://127.0.0.1:7424/metrics > /tmp/metrics &&
    grep -q '^claudecluster_node_healthy 1' /tmp/metrics && grep -q "$2" /tmp/metrics
}

wait_healthy() {
  for _ in $(seq "$health"); do
    healthy "$1" "$2" && return
    sleep 1
  done
  return 1
}

stable() {
  for _ in $(seq "$soak"); do
    sleep 1
    healthy "$1" "$build" || return 1
  done
}

for host in "$@"; do
  healthy "$host" claudecluster || { echo "$host is not healthy"; exit 1; }
done
for host in "$@"; do
  echo "updating $host"
  ssh "root@$host" "rm -rf $dist.bak && mv $dist $dist.bak"
  if rsync -az "$release/" "root@$host:$dist/" && ssh "root@$host" systemctl restart claudecluster &&
    wait_healthy "$host" "$build" && stable "$host"; then
    ssh "root@$host" rm -rf "$dist.bak"
  else
    echo "$host failed, rolling back"
    ssh "root@$host" "rm -rf $dist && mv $dist.bak $dist && systemctl restart claudecluster"
    wait_healthy "$host" claudecluster
    exit 1
  fi
done
echo done
