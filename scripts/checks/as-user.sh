#!/bin/sh
# Root can write to read-only directories, which hides mistakes. So an unprivileged user runs the demo on a clean clone,
# and then the unit tests that handle files, on the newer Node.js. The arguments go to vitest.
set -eu
scratch=$(mktemp -d "${TMPDIR:-/tmp}/user-XXXXXX")
trap 'chmod -R u+w "$scratch"; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
git clone --quiet --no-hardlinks . "$scratch/clone"
mkdir "$scratch/bin" "$scratch/home"
cp "$(node -e 'import("./scripts/lib/setup.js").then((setup) => console.log(setup.simulationNode()))')" "$scratch/bin/node"
cd "$scratch/clone"

as_user() { env "$@"; }
if [ "$(id -u)" -eq 0 ]; then
  chown -R 65534:65534 "$scratch"
  as_user() { setpriv --reuid 65534 --regid 65534 --clear-groups env "HOME=$scratch/home" "$@"; }
fi
if ! as_user node --version; then
  echo 'An ordinary user cannot start Node.js here. Install it for all users, or pass --without demo.'
  exit 1
fi
as_user npm run demo
as_user "PATH=$scratch/bin:$PATH" npx vitest run --config test/vitest.config.ts \
  src/base/ src/cli/ src/config/ src/daemon/ src/agent/audit/ src/agent/backup/ src/agent/node/ src/guard/commands/ \
  src/guard/trial/ src/operator/ src/root/ src/sandbox/task/ src/supervisor/node/ src/systemd/ \
  src/release/ scripts/ "$@"
