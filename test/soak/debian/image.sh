#!/bin/bash
# Builds a Debian system for QEMU, without baton:  image.sh bookworm|trixie DIRECTORY
# DIRECTORY gets disk.img, vmlinuz and initrd. If this version of the script has built them already, nothing happens.
set -euo pipefail
export PATH=$PATH:/usr/sbin:/sbin
suite=$1 directory=$2
stamp=$(cksum <"$0")
[ "$(cat "$directory/stamp" 2>/dev/null)" = "$stamp" ] && exit
mkdir -p "$directory"
root=$(mktemp -d "$directory/root.XXXXXX")
trap 'rm -rf --one-file-system "$root"' EXIT
chmod 755 "$root"

packages=linux-image-amd64,initramfs-tools,zstd,systemd-sysv,udev,dbus,kmod,procps,qemu-guest-agent,adduser,netbase,libatomic1
packages+=,iproute2,iputils-ping,nftables,ufw,nats-server,wireguard-tools,socat,curl,tcpdump,conntrack,keepalived,haproxy
# A mount namespace of its own, so that an interrupted build leaves no mount behind.
# shellcheck disable=SC2016 # mmdebstrap's shell expands the hooks
unshare --mount mmdebstrap --quiet --variant=apt --include="$packages" \
  --dpkgopt=force-unsafe-io \
  --dpkgopt='path-exclude=/usr/share/locale/*' \
  --dpkgopt='path-exclude=*/kernel/sound/*' \
  --dpkgopt='path-exclude=*/kernel/drivers/gpu/*' \
  --dpkgopt='path-exclude=*/kernel/drivers/media/*' \
  --dpkgopt='path-exclude=*/kernel/drivers/net/wireless/*' \
  --dpkgopt='path-exclude=*/kernel/drivers/net/ethernet/*' \
  --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"' \
  --setup-hook='printf "%s\n" MODULES=list RESUME=none >"$1/etc/initramfs-tools/conf.d/small"' \
  --setup-hook='printf "%s\n" virtio_blk virtio_pci ext4 >"$1/usr/share/initramfs-tools/modules.d/disk"' \
  "$suite" "$root"

echo debian >"$root/etc/hostname"
echo "127.0.0.1 localhost debian" >"$root/etc/hosts"
: >"$root/etc/resolv.conf"
mkdir "$root/share"
cat >"$root/etc/fstab" <<END
/dev/vda / ext4 defaults 0 0
share /share 9p trans=virtio,ro,msize=512000 0 0
END
chroot "$root" systemctl --quiet enable systemd-networkd nftables
chroot "$root" systemctl --quiet disable haproxy
chroot "$root" systemctl --quiet mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer getty.target
cp "$root"/boot/vmlinuz-* "$directory/vmlinuz"
cp "$root"/boot/initrd.img-* "$directory/initrd"
rm -f "$directory/disk.img"
mke2fs -q -t ext4 -d "$root" "$directory/disk.img" 4G
echo "$stamp" >"$directory/stamp"
