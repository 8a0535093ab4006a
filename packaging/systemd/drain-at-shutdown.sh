#!/bin/sh
# The ExecStop of baton-shutdown.service. The argument is baton's program. LIMIT and POWER_OFF_LIMIT are like 30000ms.
set -eu

# Stopping or restarting only that unit moves no address.
systemctl is-system-running | grep -qx stopping || exit 0

if systemctl list-jobs --no-legend | grep -Eq ' (reboot|soft-reboot|kexec)\.target +start '; then
  exec "$1" drain-at-shutdown "$LIMIT" --now
fi

# A hypervisor that has asked for a power-off may cut the power after 60 s, and all services must stop before that.
limit=${POWER_OFF_LIMIT:-30000ms}
[ "${limit%ms}" -le "${LIMIT%ms}" ] || limit=$LIMIT
exec timeout --kill-after 2 $((${limit%ms} / 1000 + 3)) "$1" drain-at-shutdown "$limit" --now
