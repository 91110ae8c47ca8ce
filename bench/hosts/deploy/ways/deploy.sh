#!/bin/bash
# A rolling deployment over SSH: upload to all hosts, then drain, switch, check and soak each. A failed host rolls back.
set -euo pipefail
hosts=(host1 host2 host3)
release=/srv/shop/releases/$(date -u +%Y%m%d%H%M%S)
ssh='ssh -o ControlMaster=auto -o ControlPath=~/.ssh/%C -o ControlPersist=60'

rotation() { echo "set server shop/$host state $1" | socat - /run/haproxy/admin.sock; }
healthy() { curl -fs -o /dev/null --max-time 5 "$@" "http://$host:3000/healthz"; }
soak() { for _ in 1 2 3; do sleep 1 && healthy || return; done; }
switch() {
  rotation drain && sleep 3 &&
    $ssh "$host" "ln -sfn $1 /srv/shop/current && systemctl restart shop" &&
    healthy --retry 10 --retry-delay 1 --retry-all-errors && rotation ready
}

printf '%s\n' "${hosts[@]}" | xargs -P 0 -I HOST rsync -az -e "$ssh" --exclude .git "$1/" "HOST:$release/"
for host in "${hosts[@]}"; do
  previous=$($ssh "$host" readlink /srv/shop/current)
  if ! { switch "$release" && soak; }; then
    echo "$host failed, rolling back" >&2
    switch "$previous"
    exit 1
  fi
  $ssh "$host" 'ls -d /srv/shop/releases/* | head -n -5 | xargs rm -rf'
done
