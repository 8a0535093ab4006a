# shellcheck shell=sh
# The first process of the cluster: starts network, control plane and nodes. `run` gives it its namespaces.
set -eu
[ $$ = 1 ]
read -r outer_pid _ </proc/self/stat
mount -t proc cluster /proc
mount -t tmpfs cluster /run
mkdir "$GROUP/control"
echo 0 >"$GROUP/control/cgroup.procs"
mkdir -p "$HOME/.kube" "$HOME/signals"
cd "$HOME"
ln -s "$PROGRAMS/bin" bin

sh "$SCRIPTS/images.sh" >"$LOGS/images.log" 2>&1 &
images=$!
sh "$SCRIPTS/network.sh"

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt -subj /CN=cluster \
  -addext subjectAltName=IP:10.0.1.1,IP:10.96.0.1 2>"$LOGS/openssl.log"
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
cat >.kube/config <<END
apiVersion: v1
kind: Config
clusters:
  - name: test
    cluster: { server: "https://10.0.1.1:6443", certificate-authority-data: $(base64 -w 0 api.crt) }
users:
  - name: admin
    user: { token: "$token" }
contexts:
  - name: test
    context: { cluster: test, user: admin }
current-context: test
END
chmod 600 .kube/config

# A test may kill the API server. It starts again when the file api.off is gone.
serve_api() {
  while :; do
    setsid kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=10.0.1.1 \
      --service-cluster-ip-range=10.96.0.0/16,fd00:96::/112 --tls-cert-file=api.crt --tls-private-key-file=api.key \
      --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-issuer=test \
      --service-account-key-file=api.crt --service-account-signing-key-file=api.key \
      --kubelet-preferred-address-types=InternalIP &
    echo $! >api.pid
    wait $! || sleep 1
    while [ -e api.off ]; do sleep 0.2; done
  done
}
# Fewer garbage collections save processor time.
export GOGC=300
etcd --data-dir=etcd >"$LOGS/etcd.log" 2>&1 &
serve_api >"$LOGS/api.log" 2>&1 &
curl --silent --fail --output /dev/null --retry 240 --retry-delay 1 --retry-all-errors --cacert api.crt https://10.0.1.1:6443/readyz

kube-controller-manager --kubeconfig=.kube/config --leader-elect=false --secure-port=0 --root-ca-file=api.crt \
  --flex-volume-plugin-dir="$HOME/volume-plugins" >"$LOGS/controllers.log" 2>&1 &
kube-scheduler --kubeconfig=.kube/config --leader-elect=false --secure-port=0 >"$LOGS/scheduler.log" 2>&1 &
kubectl proxy --unix-socket=api.sock >"$LOGS/api-socket.log" 2>&1 &

# The scheduler of Linux shares the processors between sessions, so each node has one.
start_node() {
  mkdir "$GROUP/n$1"
  echo 0 >"$GROUP/n$1/cgroup.procs"
  exec setsid ip netns exec "n$1" unshare --mount --pid --uts --ipc --cgroup --fork sh "$SCRIPTS/node.sh" "$1"
}
wait $images
for number in 1 2 3; do start_node $number >"$LOGS/n$number.log" 2>&1 & done

echo "$outer_pid"
cat >/dev/null
