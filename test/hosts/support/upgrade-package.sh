#!/bin/sh
# Runs on a test host: upgrade-package.sh FILE… installs a newer build of each named program's package, with Debian's own
# scripts. Only the version differs, and the program ends with "@upgraded".
set -e
work=$(mktemp -d /root/upgrade-XXXXXX)
for program in "$@"; do
  package=$(dpkg-query --search "$program" | cut -d: -f1)
  tree=$work/$package
  mkdir -p "$tree/DEBIAN"
  dpkg-query --listfiles "$package" | grep '^/' | while read -r path; do
    if [ -d "$path" ] && { [ ! -L "$path" ] || [ "$(dirname "$path")" = / ]; }; then mkdir -p "$tree$path"
    elif [ -e "$path" ] || [ -L "$path" ]; then cp -a "$path" "$tree$path"; fi
  done
  for part in preinst postinst prerm postrm conffiles triggers; do
    [ ! -e "/var/lib/dpkg/info/$package.$part" ] || cp "/var/lib/dpkg/info/$package.$part" "$tree/DEBIAN/$part"
  done
  # Other packages depend on the exact former version.
  dpkg-query --show --showformat 'Package: ${Package}\nVersion: ${Version}+test\nProvides: ${Package} (= ${Version})\nArchitecture: ${Architecture}\nMaintainer: ${Maintainer}\nDescription: upgrade\n' \
    "$package" > "$tree/DEBIAN/control"
  [ -L "$tree$program" ] || printf '@upgraded' >> "$tree$program"
  dpkg-deb -Znone --build "$tree" "$tree.deb"
done
DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 apt-get install -y --no-remove -o Dpkg::Options::=--force-confold "$work"/*.deb
rm -r "$work"
