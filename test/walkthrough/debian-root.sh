#!/bin/sh
# Builds the files of a Debian 12 with systemd and without baton:  debian-root.sh DIRECTORY [PACKAGE,...]
# They are in DIRECTORY/root. If this version of the script has built them already, nothing happens.
set -eu
stamp="$(cksum <"$0") ${2:-}"
[ "$(cat "$1/stamp" 2>/dev/null)" = "$stamp" ] && exit
rm -rf --one-file-system "$1/root"
mkdir -p "$1"
# A mount namespace of its own, so that an interrupted build leaves no mount behind.
unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
  --include=systemd-sysv,dbus,netbase,libatomic1,iproute2,iputils-ping,nftables,nats-server"${2:+,$2}" bookworm "$1/root"
echo "$stamp" >"$1/stamp"
