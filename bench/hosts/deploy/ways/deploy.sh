#!/bin/bash
# A rolling deployment over SSH: upload to all hosts, then drain, switch, check and soak each. A failed host rolls back.
# READY and DRAIN are seconds. With DRAIN=0 there is no load balancer.
set -euo pipefail
hosts=(host1 host2 host3)
release=/srv/shop/releases/$(date -u +%Y%m%d%H%M%S)
ssh='ssh -o ControlMaster=auto -o ControlPath=~/.ssh/%C -o ControlPersist=60'

rotation() { ((DRAIN == 0)) || echo "set server shop/$host state $1" | socat - /run/haproxy/admin.sock; }
healthy() { curl -fs -o /dev/null --max-time 5 "http://$host:3000/healthz"; }
started() { local end=$((SECONDS + READY)); until healthy; do ((SECONDS < end)) && sleep 0.2 || return; done; }
soak() { for _ in 1 2; do sleep 1 && healthy || return; done; }
switch() {
  rotation drain && sleep "$DRAIN" &&
    $ssh "$host" "ln -sfn $1 /srv/shop/current && systemctl restart shop" &&
    started && rotation ready
}

printf '%s\n' "${hosts[@]}" | xargs -P 0 -I HOST rsync -a --link-dest=/srv/shop/current/ -e "$ssh" "$1/" "HOST:$release/"
for host in "${hosts[@]}"; do
  previous=$($ssh "$host" readlink -m /srv/shop/current)
  if ! { switch "$release" && soak; }; then
    echo "$host failed, rolling back" >&2
    switch "$previous"
    exit 1
  fi
  $ssh "$host" 'ls -d /srv/shop/releases/* | head -n -5 | xargs rm -rf'
done
