# shellcheck shell=sh
# Starts a Docker engine that shares no file with one that this machine may run. For a shell with its own mounts and processes.

engine_wait_tenths=600

# The arguments are further options of dockerd.
start_engine() {
  # The name servers may be listed in a file below /run.
  names=$(readlink -f /etc/resolv.conf)
  servers=$(cat "$names" 2>/dev/null || true)
  mount -t tmpfs engine /run
  [ -e "$names" ] || { mkdir -p "$(dirname "$names")" && echo "$servers" >"$names"; }
  if [ -d /etc/docker ]; then mount -t tmpfs engine /etc/docker; fi

  # On a busy machine, all containers together would get as much of the processors as one other process. A cluster has ten.
  weight=${ENGINE_WEIGHT:-10}
  if [ -e /sys/fs/cgroup/cpu/cpu.shares ]; then
    mkdir -p "/sys/fs/cgroup/cpu/$ENGINE_CGROUP"
    echo $((weight * 1024)) >"/sys/fs/cgroup/cpu/$ENGINE_CGROUP/cpu.shares"
  elif grep -qsw cpu /sys/fs/cgroup/cgroup.subtree_control; then
    mkdir -p "/sys/fs/cgroup/$ENGINE_CGROUP"
    echo $((weight * 100)) >"/sys/fs/cgroup/$ENGINE_CGROUP/cpu.weight"
  fi

  unset DOCKER_CONTEXT DOCKER_TLS_VERIFY DOCKER_CERT_PATH
  export DOCKER_HOST=unix:///run/engine.sock
  # Without this variable, an interrupted engine leaves the sockets of terminals in /tmp.
  XDG_RUNTIME_DIR=/run dockerd --host "$DOCKER_HOST" --exec-opt native.cgroupdriver=cgroupfs \
    --cgroup-parent "/$ENGINE_CGROUP" "$@" >/run/engine.log 2>&1 &
  engine=$!
  for _ in $(seq $engine_wait_tenths); do
    docker version >/dev/null 2>&1 && return
    kill -0 "$engine" 2>/dev/null || break
    sleep 0.1
  done
  tail -n 20 /run/engine.log >&2
  echo "the Docker engine did not start: its log is above" >&2
  return 1
}

stop_engine() {
  kill "$engine"
  wait "$engine"
}
