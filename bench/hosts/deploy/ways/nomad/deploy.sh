#!/bin/bash
# Uploads as ../deploy.sh does, which saves Nomad the download of a whole archive, and then runs the job.
# NAMES are the hosts, RUN is the application's command, and READY is seconds.
set -euo pipefail
read -ra hosts <<<"$NAMES"
release=/srv/shop/releases/$(date -u +%Y%m%d%H%M%S)
ssh='ssh -o ControlMaster=auto -o ControlPath=~/.ssh/%C -o ControlPersist=60'
on_all() { printf '%s\n' "${hosts[@]}" | xargs -P 0 -I HOST "$@"; }

on_all rsync -a --link-dest=/srv/shop/current/ -e "$ssh" "$1/" "HOST:$release/"
nomad job run -address "http://${hosts[0]}:4646" -var "release=$release" -var "run=$RUN" -var "ready=${READY}s" \
  "$(dirname "$0")/shop.nomad.hcl"
# shellcheck disable=SC2086 # $ssh has several words.
on_all $ssh HOST "ln -sfn $release /srv/shop/current && ls -d /srv/shop/releases/* | head -n -5 | xargs rm -rf"
