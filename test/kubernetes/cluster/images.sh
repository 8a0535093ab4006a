# shellcheck shell=sh
# Prepares /var/lib of each node in the current directory, with the images `baton` and `pause`. The nodes share the images' files.
set -eu
[ "$PPID" = 1 ]

# The sandbox of a pod needs a program that waits.
mkdir pause
# shellcheck disable=SC2046 # a list of paths
tar --create --dereference --file pause/layer.tar /bin/sleep $(ldd /bin/sleep | grep -o '/[^ ]*')
cat >pause/config.json <<END
{ "os": "linux", "architecture": "$(dpkg --print-architecture)", "config": { "Entrypoint": ["/bin/sleep", "infinity"] },
  "rootfs": { "type": "layers", "diff_ids": ["sha256:$(sha256sum pause/layer.tar | cut -d ' ' -f 1)"] } }
END
echo '[{ "RepoTags": ["pause:latest"], "Config": "config.json", "Layers": ["layer.tar"] }]' >pause/manifest.json
tar --create --file pause.tar --directory pause manifest.json config.json layer.tar

printf 'version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.grpc.v1.cri"]\n' >import.toml
containerd --config import.toml --root "$PWD/images" &
until [ -S /run/containerd/containerd.sock ]; do
  kill -0 $!
  sleep 0.1
done
ctr --namespace k8s.io images import pause.tar
flock --shared "$(dirname "$IMAGE")/lock" ctr --namespace k8s.io images import "$IMAGE"
kill $!
wait

for node in n1 n2 n3; do
  mkdir $node
  cp --archive --link images $node/containerd
  (cd images && cp --parents --remove-destination ./*/*.db ../$node/containerd)
done
