#!/bin/bash
# Loads rule sets into the kernel of this machine's Debian release:  rules.sh FILE.nft…
# Boots the kernel in QEMU with busybox and nft alone, which takes a few seconds. Prints one line per file; the exit code
# is 1 if the kernel refuses one. CACHE keeps the unpacked kernel for the next run.
set -euo pipefail
export PATH=$PATH:/usr/sbin:/sbin
cache=${CACHE:-/var/tmp/baton-debian}/kernel
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ ! -e "$cache/vmlinuz" ]; then
  mkdir -p "$work/packages" "$cache"
  chmod 755 "$work" "$work/packages"
  image=$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9].*\)/\1/p' | head -1)
  (cd "$work/packages" && apt-get -q -o APT::Sandbox::User=root download "$image" busybox-static >/dev/null)
  for package in "$work"/packages/*.deb; do dpkg-deb -x "$package" "$work/unpacked"; done
  cp "$(find "$work/unpacked" -path '*bin/busybox')" "$cache/busybox"
  modules=$(dirname "$(find "$work/unpacked" -path '*/modules/*/modules.order')")
  basename "$modules" >"$cache/version"
  # Netfilter and what it needs, with an index for modprobe, so that the kernel loads modules as on a real host.
  mkdir -p "$cache/modules"
  cp "$modules"/modules.{order,builtin,builtin.modinfo} "$cache/modules/"
  (cd "$modules" && cp -r --parents kernel/net/{netfilter,ipv4,ipv6} kernel/lib kernel/crypto kernel/arch/x86/crypto "$cache/modules/")
  find "$cache/modules" -name '*.ko.xz' -exec xz -d {} +
  mkdir -p "$work/tree/lib/modules"
  mv "$cache/modules" "$work/tree/lib/modules/$(cat "$cache/version")"
  "$cache/busybox" depmod -b "$work/tree" "$(cat "$cache/version")"
  rm -rf "$cache/lib"
  mv "$work/tree/lib" "$cache/lib"
  cp "$work"/unpacked/boot/vmlinuz-* "$cache/vmlinuz"
fi

root=$work/root
nft=$(command -v nft)
mkdir -p "$root"/{bin,dev,proc,sys,rules}
cp "$cache/busybox" "$root/bin/"
cp -r "$cache/lib" "$root/lib"
for file in "$nft" $(ldd "$nft" | grep -o '/[^ ]*'); do
  mkdir -p "$root$(dirname "$file")"
  cp -L "$file" "$root$file"
done
cp "$@" "$root/rules/"
cat >"$root/init" <<END
#!/bin/busybox sh
/bin/busybox mkdir -p /sbin /usr/bin
/bin/busybox --install -s
export PATH=/bin:/sbin:/usr/bin:/usr/sbin
mount -t proc proc /proc; mount -t sysfs sysfs /sys; mount -t devtmpfs dev /dev
modprobe ipip
# The rules for floating addresses name their tunnels.
number=0
for device in \$(grep -oh 'baton-f-[0-9a-f]*' /rules/*.nft | sort -u); do
  number=\$((number + 1))
  ip tunnel add "\$device" mode ipip remote "192.0.2.\$number"
done
# The rules of the fast path name the device eth0. Any kind of device can have their chain.
ip link set tunl0 name eth0
ip link set lo up
echo "kernel \$(uname -r)"
for file in /rules/*.nft; do
  if $nft -f "\$file" >/message 2>&1; then echo "accepted \${file##*/}"; else echo "refused \${file##*/}: \$(head -c 600 /message)"; fi
  $nft flush ruleset
done
echo finished
poweroff -f
END
chmod +x "$root/init"
(cd "$root" && find . | "$cache/busybox" cpio -o -H newc 2>/dev/null) | gzip -1 >"$work/initrd"
timeout 300 qemu-system-x86_64 -accel tcg -cpu max -m 1024 -display none -nic none -no-reboot -serial stdio -monitor none \
  -kernel "$cache/vmlinuz" -initrd "$work/initrd" -append "console=ttyS0 quiet mitigations=off panic=-1" </dev/null \
  | tr -d '\r' >"$work/log"
sed -n '/^kernel /,$p' "$work/log"
grep -q '^finished' "$work/log" || { tail -20 "$work/log"; exit 1; }
! grep -q '^refused' "$work/log"
