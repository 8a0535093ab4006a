#!/bin/sh
# Installs the .deb in an overlay over this machine's files, with mounts, network and processes of its own; starts a cluster
# there from drafted configurations; and removes the package. Nothing of this machine changes. Called by deb.test.ts:
#
#   unshare --mount --net --pid --fork --kill-child sh deb.script.sh DIRECTORY PACKAGE
set -eu
if [ "${3:-}" != inside ]; then
  directory=$1
  mount -t tmpfs tmpfs "$directory"
  mkdir "$directory/upper" "$directory/work" "$directory/root"
  mount -t overlay overlay -o "lowerdir=/,upperdir=$directory/upper,workdir=$directory/work" "$directory/root"
  mount -t proc proc "$directory/root/proc"
  mount --bind /dev "$directory/root/dev"
  cp "$0" "$2" "$directory/root/tmp/"
  exec chroot "$directory/root" sh "/tmp/$(basename "$0")" "" "/tmp/$(basename "$2")" inside
fi

export PATH=/usr/sbin:/usr/bin:/sbin:/bin
address=10.77.0.41
ip link set lo up
ip link add eth0 type veth peer name peer
ip address add "$address/24" dev eth0
ip link set eth0 up
ip link set peer up
ip route add default via 10.77.0.1

dpkg --install "$2" >/tmp/install.log
echo "node $(baton doctor --json | grep -o '"name":"node","state":"ok","found":"[^"]*"')"
systemd-analyze verify /lib/systemd/system/baton-*.service 2>&1 | grep baton | sed 's/^/unit /' || true

baton config nats --output /etc/baton/nats.conf
baton config coordinator --public 203.0.113.0/24 --output /etc/baton/coordinator.yaml
for service in tracker agent; do baton config "$service" --output "/etc/baton/$service.yaml"; done
mkdir -p /run/baton /var/lib/baton/nats
/usr/lib/baton/bin/start-nats-server --config /etc/baton/nats.conf >/tmp/nats.log 2>&1 &
for service in tracker coordinator agent; do
  baton "$service" --config "/etc/baton/$service.yaml" >"/tmp/$service.log" 2>&1 &
  eval "$service=$!"
done

export BATON_ENDPOINT=unix:/run/baton/coordinator.sock
tries=0
until baton instances --json 2>/dev/null | grep -q '"connected":true'; do
  tries=$((tries + 1))
  if [ "$tries" -gt 60 ]; then
    tail -n 5 /tmp/*.log >&2
    exit 1
  fi
  sleep 1
done
# Root needs no options: the console finds the coordinator's socket.
(unset BATON_ENDPOINT && exec baton console --no-open >/tmp/console.log 2>&1) &
console=$!
curl --silent --retry 30 --retry-delay 1 --retry-connrefused --output /dev/null --write-out 'console %{content_type}\n' \
  http://127.0.0.1:7480/main.js
kill "$console"
wait "$console" || true
baton console --listen 0.0.0.0:7480 --read-only >/tmp/console.log 2>&1 &
console=$!
curl --silent --retry 30 --retry-delay 1 --retry-connrefused --output /dev/null --write-out 'wall-without-token %{http_code}\n' \
  "http://$address:7480/api/events"
kill "$console"
echo "members $(baton cluster members --json | grep -o '"state":"alive"' | wc -l)"
echo "tables $(nft list tables | grep -c baton)"
# The agent and the coordinator are set above, by name.
# shellcheck disable=SC2154
kill "$agent" "$coordinator" "$tracker"
wait "$agent" "$coordinator" "$tracker" || true

dpkg --remove baton >/tmp/remove.log 2>&1
echo "tables-after-removal $(nft list tables | grep -c baton || true)"
echo "files-after-removal $(find /usr/lib/baton /usr/bin/baton /lib/systemd/system -name '*baton*' 2>/dev/null | wc -l)"
echo "configuration-after-removal $(ls /etc/baton | wc -l)"
dpkg --purge baton >>/tmp/remove.log 2>&1
echo "directories-after-purge $(ls -d /etc/baton /var/lib/baton 2>/dev/null | wc -l)"
