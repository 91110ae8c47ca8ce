#!/bin/sh
# Runs a command as an ordinary user, in a fresh clone with the uncommitted changes of this one. Root can write to
# read-only directories, which hides mistakes.
set -eu
scratch=$(mktemp -d "${TMPDIR:-/tmp}/user-XXXXXX")
trap 'chmod -R u+w "$scratch"; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
git clone --quiet --no-hardlinks . "$scratch/clone"
git diff-index --binary HEAD | git -C "$scratch/clone" apply --allow-empty
git ls-files --others --exclude-standard -z | xargs -0 -r cp -a --parents -t "$scratch/clone" --
mkdir "$scratch/home"
cd "$scratch/clone"

as_user() { "$@"; }
if [ "$(id -u)" -eq 0 ]; then
  chown -R 65534:65534 "$scratch"
  # `npm run` has set these to paths in root's home.
  unset npm_config_cache npm_config_userconfig
  as_user() { setpriv --reuid 65534 --regid 65534 --clear-groups env "HOME=$scratch/home" "$@"; }
  # With a directory of root in PATH, a shell reports "Permission denied" for a program that is missing.
  PATH=$(as_user sh -fc 'IFS=:; for dir in $PATH; do [ ! -x "$dir" ] || echo "$dir"; done' | paste -s -d :)
fi
if ! as_user node --version; then
  echo 'An ordinary user cannot start Node.js here. Install it for all users, or pass --without test,demo.'
  exit 1
fi
as_user "$@"
