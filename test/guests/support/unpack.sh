#!/bin/bash
# unpack.sh ARCH: makes ./tree a system of that architecture, and puts Debian's cloud kernel for it into ./kernel.
set -euo pipefail
arch=$1 own=$(dpkg --print-architecture) dpkg=tree/var/lib/dpkg
apt=(-qq -o "Dir=$PWD/tree" -o "Dir::State::lists=$PWD/lists" -o Dir::State::status=/dev/null -o Dir::Cache=
  -o "APT::Architecture=$arch" -o "APT::Architectures=$arch" -o APT::Sandbox::User=root)
mkdir -p lists/partial
apt-get "${apt[@]}" update
names=$(apt-cache "${apt[@]}" depends "linux-image-cloud-$arch" | grep -o 'linux-image-[0-9].*')

# Installing Debian under emulation takes a quarter of an hour. What the packages' scripts have configured is the same on
# every architecture, so it is enough to replace the packages' files.
if [ "$arch" != "$own" ]; then
  names+=" $(dpkg-query --admindir=$dpkg --show --showformat='${Package} ${Architecture}\n' | sed -n "s/ $own$//p")"
  rm -rf tree/usr/lib/*-linux-gnu $dpkg/arch
  sed -i "s/^Architecture: $own$/Architecture: $arch/" $dpkg/status
  sed -i "s/:$own\b/:$arch/" $dpkg/triggers/*
  for file in $dpkg/info/*:"$own".*; do mv "$file" "${file/:$own./:$arch.}"; done
fi

apt-get "${apt[@]}" download $names
for deb in *.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C tree; done
mv tree/boot/vmlinuz-* kernel
