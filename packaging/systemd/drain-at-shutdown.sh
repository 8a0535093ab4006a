#!/bin/sh
# The ExecStop of baton-shutdown.service. The argument is baton's program. LIMIT and POWER_OFF_LIMIT are like 30000ms.
set -eu

# Stopping or restarting only that unit moves no address.
systemctl is-system-running | grep -qx stopping || exit 0

# Nice= does not count where the processors are divided among services or sessions, as with Docker. A weight in the unit
# files would turn that division on for all services, at all times.
for unit in baton-shutdown baton-agent; do
  systemctl set-property --runtime $unit.service CPUWeight=1000 || true
done

# With -q, grep would end early, and systemctl would print an error.
if systemctl list-jobs --no-legend | grep -E ' (reboot|soft-reboot|kexec)\.target +start ' >/dev/null; then
  exec "$1" drain-at-shutdown "$LIMIT" --now
fi

# A hypervisor that has asked for a power-off may cut the power after 60 s, and all services must stop before that.
limit=${POWER_OFF_LIMIT:-30000ms}
[ "${limit%ms}" -le "${LIMIT%ms}" ] || limit=$LIMIT
exec timeout --kill-after 2 $((${limit%ms} / 1000 + 3)) "$1" drain-at-shutdown "$limit" --now
