#!/bin/bash
# A deployment to one server that builds: upload the source, install if the lock file changed, build, switch, check and
# soak. A failed release rolls back. INSTALL and BUILD are commands, and READY is seconds. With pm2, RESTART reloads.
set -euo pipefail
host=${HOST:-host1}
restart=${RESTART:-systemctl restart shop}
release=/srv/shop/releases/$(date -u +%Y%m%d%H%M%S)
ssh='ssh -o ControlMaster=auto -o ControlPath=~/.ssh/%C -o ControlPersist=60'

healthy() { curl -fs -o /dev/null --max-time 5 "http://$host:3000/"; }
started() { until healthy; do ((SECONDS < end)) && sleep 0.2 || return; done; }
soak() { for _ in 1 2; do sleep 1 && healthy || return; done; }
switch() { end=$((SECONDS + READY)) && $ssh "$host" "ln -sfn $1 /srv/shop/current && $restart" && started; }

# Every build has the same path, so that a framework's cache stays valid.
rsync -a --delete -e "$ssh" "$1/" "$host:/srv/shop/build/"
previous=$($ssh "$host" "set -e; readlink -m /srv/shop/current; exec >&2; cd /srv/shop/build
  if cmp -s *-lock.* ../current/*-lock.*; then cp -al ../current/node_modules .; else $INSTALL; fi
  if [ -d ../current/.next/cache ]; then mkdir .next; mv ../current/.next/cache .next/; fi
  $BUILD
  mv /srv/shop/build $release")
if ! { switch "$release" && soak; }; then
  echo "$host failed, rolling back" >&2
  switch "$previous"
  exit 1
fi
$ssh "$host" 'ls -d /srv/shop/releases/* | head -n -5 | xargs rm -rf'
