#!/bin/sh
# sweep.sh ID DIRECTORY GROUP…: waits until standard input closes, which happens when the test process exits for any reason.
# Then removes the fleet's remaining hosts, mounts, namespaces, cgroups and files.
# The runner of an interrupted part sends SIGTERM to all its processes.
trap '' TERM
cat > /dev/null
id=$1 dir=$2
shift 2
[ -d "$dir" ] || exit 0
for nspawn in $(pgrep -f -- "^systemd-nspawn .*--machine=$id-"); do
  # Kill the host's init, which would survive the death of systemd-nspawn.
  init=$(cut -d ' ' -f 1 "/proc/$nspawn/task/$nspawn/children")
  [ "${init:-0}" -gt 1 ] && kill -KILL "$init"
done
# This finds a host whose systemd-nspawn was killed.
for parent; do
  for switch in "$parent/$id"-*/cgroup.kill; do [ -e "$switch" ] && echo 1 > "$switch"; done
done
sleep 1
for host in "$dir"/host[0-9]* "$dir"/laptop; do
  umount --quiet --lazy "$host/root/var/lib/claudecluster" 2> /dev/null
  umount --quiet --lazy "$host/root" 2> /dev/null
done
ip netns list | while read -r space _; do
  case $space in "$id"-*) ip netns delete "$space" ;; esac
done
for parent; do find "$parent/$id"-* -depth -type d -delete 2> /dev/null; done
rm -rf --one-file-system "$dir"
