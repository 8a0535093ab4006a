# shellcheck shell=sh
# The cluster's network. This namespace is the nodes' switch, and the router between them and the client. It has no route out.
set -eu
[ "$PPID" = 1 ]

ip link set lo up
# ECMP hashes addresses, protocol and ports. Policy 1 would take the hash of the client's socket, which no router knows.
for family in ipv4 ipv6; do sysctl -qw net.$family.fib_multipath_hash_policy=3 net.$family.fib_multipath_hash_fields=55; done
sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv6.conf.default.accept_dad=0 \
  net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0

# add_host NAME NETWORK NUMBER. Without offloading, the kernels compute and check the checksums.
add_host() {
  ip netns add "$1"
  ip link add "to-$1" up type veth peer name eth0 address "02:00:00:00:0$2:$3" netns "$1"
  ethtool -K "to-$1" tx off >/dev/null
  ip netns exec "$1" sh -e <<END
sysctl -qw net.ipv6.conf.default.accept_dad=0 net.ipv6.conf.eth0.accept_dad=0
ethtool -K eth0 tx off >/dev/null
ip link set lo up
ip link set eth0 up
ip address add 10.0.$2.$3/24 dev eth0
ip address add fd00:$2::$3/64 dev eth0
ip route add default via 10.0.$2.1
ip route add default via fd00:$2::1
END
}

ip link add lan up address 02:00:00:00:01:01 type bridge mcast_snooping 0
ip address add 10.0.1.1/24 dev lan
ip address add fd00:1::1/64 dev lan
for number in 1 2 3; do
  add_host n$number 1 1$number
  ip link set to-n$number master lan
done

add_host client 2 50
ip address add 10.0.2.1/24 dev to-client
ip address add fd00:2::1/64 dev to-client
