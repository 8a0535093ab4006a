# shellcheck shell=sh
# The first process of a node: starts containerd, kubelet and kube-proxy. control-plane.sh gives it its namespaces.
set -eu
[ $$ = 1 ]
number=$1
read -r outer_pid _ </proc/self/stat
echo "$outer_pid" >"n$number.pid"
hostname "n$number"
mount -t proc node /proc
mkdir "$LOGS/n$number"
mount --bind "$LOGS/n$number" /var/log

mkdir -p "n$number/run/signals" "n$number/run/networks"
cp .kube/config "n$number/run/kubeconfig"
mount --bind signals "n$number/run/signals"
mount --bind "n$number" /var/lib
mount --rbind "n$number/run" /run
cd /run

# Of the kernel's settings, a node can change only those of its own network and its own control group.
mount -o remount,bind,ro /sys
mount -t cgroup2 node /sys/fs/cgroup
mkdir /sys/fs/cgroup/services
echo 0 >/sys/fs/cgroup/services/cgroup.procs
for path in /proc/sys /proc/sys/net; do mount --bind $path $path; done
mount -o remount,bind,ro /proc/sys
mount --bind /dev/null /dev/kmsg

# kubelet starts only with these host-wide values, so it gets files in their place.
show_sysctl() {
  file=$(mktemp -p /run)
  echo "$2" >"$file"
  mount --bind "$file" "/proc/sys/$1"
}
show_sysctl vm/overcommit_memory 1
show_sysctl vm/panic_on_oom 0
show_sysctl kernel/panic 10
show_sysctl kernel/panic_on_oops 1
show_sysctl kernel/keys/root_maxkeys 1000000
show_sysctl kernel/keys/root_maxbytes 25000000
mount --make-rshared /

# The pod network is a bridge on each node, with routes between the nodes.
pods4=10.244.0.0/16
pods6=fd00:244::/32
sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 net.ipv4.conf.all.rp_filter=1 \
  net.bridge.bridge-nf-call-iptables=1 net.bridge.bridge-nf-call-ip6tables=1
for other in 1 2 3; do
  [ $other != "$number" ] || continue
  ip route add 10.244.$other.0/24 via 10.0.1.1$other
  ip route add fd00:244:$other::/64 via fd00:1::1$other
done
iptables -t nat -A POSTROUTING -s $pods4 ! -d $pods4 -j MASQUERADE
ip6tables -t nat -A POSTROUTING -s $pods6 ! -d $pods6 -o eth0 -j MASQUERADE
ip link add cni0 up address "02:00:00:00:03:0$number" type bridge mcast_snooping 0
cat >networks/pods.conflist <<END
{ "cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": { "type": "host-local", "ranges": [[{ "subnet": "10.244.$number.0/24" }], [{ "subnet": "fd00:244:$number::/64" }]] } }] }
END

cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:latest"
disable_apparmor = true
disable_cgroup = true
restrict_oom_score_adj = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$PROGRAMS/lib/cni"
conf_dir = "/run/networks"
END
read -r oom_score </proc/self/oom_score_adj
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupsPerQOS: false
enforceNodeAllocatable: []
evictionHard: { memory.available: "0%" }
failSwapOn: false
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
oomScoreAdj: $oom_score
protectKernelDefaults: true
resolvConf: ""
volumePluginDir: /run/volume-plugins
END

containerd --config containerd.toml --log-level warn &
until ctr version >/dev/null 2>&1; do sleep 0.2; done
addresses=10.0.1.1$number,fd00:1::1$number
kubelet --kubeconfig=kubeconfig --config=kubelet.yaml --node-ip="$addresses" &
echo $! >kubelet.pid
# The size of the tracking table is host-wide, so kube-proxy must leave it alone.
kube-proxy --kubeconfig=kubeconfig --proxy-mode="$PROXY_MODE" --cluster-cidr=$pods4,$pods6 --conntrack-max-per-core=0 \
  --oom-score-adj="$oom_score" >/var/log/kube-proxy.log 2>&1 &
echo $! >kube-proxy.pid
wait
