#!/bin/sh
# Runs on a Debian host. Offers installed packages to apt again, with a higher version:  updates.sh PACKAGE...
set -eu
mkdir -p /var/tmp/updates
cd /var/tmp/updates
: >Packages
for package; do
  mkdir -p "$package/DEBIAN"
  dpkg --listfiles "$package" | sed -n 's|^/|./|p' | tar -C / -c --no-recursion --ignore-failed-read -T - | tar -C "$package" -x
  dpkg-query --control-path "$package" | while read -r file; do cp "$file" "$package/DEBIAN/${file##*.}"; done
  dpkg-query --show --showformat '${Conffiles}\n' "$package" | awk 'NF { print $1 }' >"$package/DEBIAN/conffiles"
  dpkg --status "$package" | sed '/^Status:/d; /^Conffiles:/d; /^ \//d; s/^Version: .*/&+b9/' >"$package/DEBIAN/control"
  dpkg-deb --build -Znone "$package" "$package.deb"
  {
    dpkg-deb --field "$package.deb"
    printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "$package.deb" "$(stat -c %s "$package.deb")" "$(sha256sum <"$package.deb" | cut -c -64)"
  } >>Packages
done
echo 'deb [trusted=yes] file:/var/tmp/updates ./' >/etc/apt/sources.list
echo 'Unattended-Upgrade::Origins-Pattern { "origin=*"; };' >/etc/apt/apt.conf.d/99updates
apt-get update
