#!/bin/sh
# The commands of baton-keep-rules.service.
set -eu
drop_in=/run/systemd/system/nftables.service.d/zz-baton.conf

if [ "$1" = start ]; then
  # /run outlasts a soft reboot.
  [ -e $drop_in ] || exit 0
  rm $drop_in
else
  [ "$(systemctl is-system-running)" = stopping ] || exit 0
  systemctl --quiet is-active nftables.service || exit 0
  # Any other command, or a further one, is the administrator's own.
  commands=$(systemctl show --property=ExecStop --value nftables.service | sed 's/.* argv\[\]=//; s/ ; ignore_errors=.*//; s,^[^ ]*/,,')
  [ "$commands" = "nft flush ruleset" ] || exit 0
  mkdir -p "${drop_in%/*}"
  printf '[Service]\nExecStop=\n' >$drop_in
fi
systemctl daemon-reload
