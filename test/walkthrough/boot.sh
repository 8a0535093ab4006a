#!/bin/sh
# Boots Debian in a container, until standard input ends:  boot.sh ROOT SHARE NETWORK_NAMESPACE HOST_NAME [CHECKOUT]
# Prints the id of its first process. Each line of input boots it again, with the files that it has written.
# Needs a mount namespace of its own. ROOT does not change; SHARE appears as /share.
# A ROOT without programs gets this machine's /usr. CHECKOUT appears as /opt/baton.
set -eu
touch "$2/$4.net"
mount --bind "/run/netns/$3" "$2/$4.net"
mount -t tmpfs tmpfs /run
mkdir /run/upper /run/work /run/root
mount -t overlay overlay -o "lowerdir=$1,upperdir=/run/upper,workdir=/run/work" /run/root
echo "$4" >/run/root/etc/hostname
[ -d "$1/usr/bin" ] || mount --bind -o ro /usr /run/root/usr
[ -z "${5:-}" ] || mount --bind -o ro "$5" /run/root/opt/baton

# Each systemd needs a control group of its own.
groups=$(awk -v name="$3" '$3 == "cgroup2" || $4 ~ /name=systemd/ { print $2 "/" name }' /proc/mounts)
# Debian 13's systemd does not boot with the first version of control groups.
if grep -qs trixie "$1/usr/lib/os-release"; then export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1; fi
again=true
while $again; do
  (
    for group in $groups; do
      mkdir -p "$group"
      echo 0 >"$group/cgroup.procs"
    done
    exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=passive --link-journal=no --resolv-conf=off \
      --directory=/run/root --machine="$4" --bind="$2:/share:norbind" \
      --private-network --network-namespace-path="$2/$4.net" >/run/console 2>&1
  ) &
  container=$!
  until init=$(pgrep --parent $container --exact systemd); do
    kill -0 $container || { cat /run/console >&2 && exit 1; }
    sleep 0.1
  done
  echo "$init"
  read -r _ || again=false
  # A test may have shut the container down.
  if pgrep --parent $container | grep -qx "$init"; then kill -KILL "$init"; fi
  wait $container || true
  for group in $groups; do find "$group" -depth -type d -delete; done
  # A real boot begins with a new kernel.
  if $again; then nsenter --net="$2/$4.net" nft flush ruleset; fi
done
