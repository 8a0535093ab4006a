#!/bin/bash
# Builds a small system without systemd that runs from memory:  small-system.sh amd64|arm64 KERNEL-SUITE PACKAGE DIRECTORY
# It has Debian 12's programs, the kernel of the suite, and baton's .deb. DIRECTORY gets vmlinuz and initrd.
# The packages are only unpacked, so the build needs no emulation.
set -euo pipefail
export PATH=$PATH:/usr/sbin:/sbin
architecture=$1 suite=$2 package=$3 directory=$4
mkdir -p "$directory"
work=$(mktemp -d "$directory/work.XXXXXX")
trap 'rm -rf --one-file-system "$work"' EXIT
chmod 755 "$work"
root=$work/root
archive() { (cd "$1" && find . | cpio --quiet -o -H newc); }
unpack() { mmdebstrap --quiet --variant=extract --skip=check/qemu --architectures="$architecture" --include="$2" "$1" "$3" "${@:4}"; }

build_base() {
  unpack bookworm busybox,dash,kmod,iproute2,nftables,libatomic1,libstdc++6,netbase,qemu-guest-agent,socat "$root"
  # Only the suite's main archive, because its updates end before it does.
  # shellcheck disable=SC2016 # apt replaces it
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  unpack "$suite" "linux-image-cloud-$architecture" "$work/kernel" "$mirror"
  cp "$work"/kernel/boot/vmlinuz-* "$directory/vmlinuz"
  mv "$work/kernel/lib/modules" "$root/lib/"
  depmod -b "$root" "$(ls "$root/lib/modules")"
  cat >"$root/init" <<'END'
#!/bin/busybox sh
export PATH=/usr/sbin:/usr/bin:/sbin:/bin:/busybox NODE_COMPILE_CACHE=/tmp/cache
busybox mkdir -p /busybox /proc /sys /dev /tmp /run /var/run
busybox mount -t proc proc /proc
busybox --install -s /busybox
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
ln -s /proc/self/fd/0 /dev/stdin
echo root:x:0:0::/:/bin/sh >/etc/passwd
hostname small
/sbin/modprobe -a virtio_pci virtio_net virtio_console virtio_rng
ip link set lo up
until [ -e /dev/vport*p1 ]; do sleep 0.1; done
qemu-ga --path /dev/vport*p1
END
  chmod +x "$root/init"
  archive "$root" >"$directory/base"
  cksum <"$0" >"$directory/stamp"
}

[ "$(cat "$directory/stamp" 2>/dev/null)" = "$(cksum <"$0")" ] || build_base
dpkg-deb --extract "$package" "$work/baton"
rm -r "${work:?}/baton/lib"
archive "$work/baton" | cat "$directory/base" - >"$directory/initrd"
