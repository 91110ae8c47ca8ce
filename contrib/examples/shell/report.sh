#!/bin/sh
# A worker without a port. It logs the host's load and keeps the latest value in the state directory.
set -eu
report="${STATE_DIRECTORY:-.}/load"
rm -f "$report"
trap 'rm -f "$report"' EXIT
trap 'exit 0' TERM

while :; do
  read -r load _ </proc/loadavg
  echo "load $load" | tee "$report"
  # The shell handles a signal during `wait`, but not during a foreground command.
  sleep "${INTERVAL_SECONDS:-5}" &
  wait $!
done
