#!/bin/sh
# Fails if the agent with this configuration file needs no boot gate, because all its floating addresses rested when it last ran.
grep -qs '^[^#]*coordinators' "$1" && exit 0
grep -qs '^[^#]*planned' "$1" || exit 0
directory=$(tr -d "\r\"'" <"$1" | sed -n 's/ #.*//; s/ *$//; s/^stateDirectory: *//p')
! grep -qs '"isResting":true' "${directory:-/var/lib/baton/agent}/floating-plans.json"
