#!/bin/sh
# Starts a Docker engine and one container with a published port:  publish.sh HOST_PORT:PORT [DOCKERD_OPTION…]
# For a shell with its own mounts and processes, in the network of a lab's host. It prints a line when the container runs,
# and ends with its standard input.
set -eu
export PATH="$PATH:/usr/sbin:/sbin"
# shellcheck source=test/containers/engine/engine.sh
. "$(dirname "$0")/../../containers/engine/engine.sh"
ports=$1
shift

# Before version 27, Docker translates IPv6 only with --experimental.
start_engine --data-root /run/data --storage-driver vfs --ipv6 --fixed-cidr-v6 fd17::/64 --experimental --ip6tables "$@"
sleep=$(command -v sleep)
# shellcheck disable=SC2046 # one word for each library
tar -ch "$sleep" $(ldd "$sleep" | grep -o '/[^ ]*') 2>/dev/null | docker import - waiting >/dev/null
docker run --detach --stop-signal KILL --publish "$ports/tcp" --publish "$ports/udp" waiting "$sleep" infinity >/dev/null
echo running
cat >/dev/null
stop_engine
