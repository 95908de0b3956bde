#!/bin/bash
# Usage: network.sh NAME=ADDRESS...
#
# Starts the hosts of a documentation page on one bridge and runs the steps that $SANDBOX/steps
# lists. This script is PID 1 of a private PID namespace, so all hosts exit with it.
set -eu

"$(dirname "$0")/../../support/system/add-bridge.sh" switch

for host in "$@"; do
  name=${host%=*}
  mkdir "$SANDBOX/$name"
  mkfifo "$SANDBOX/$name/step" "$SANDBOX/$name/status"
  unshare --net --mount --uts bash "$(dirname "$0")/host.sh" "$name" "${host#*=}" "$@" 2>&1 &
  read -r status <"$SANDBOX/$name/status"
  [ "$status" = 0 ]
  ip link set "to-$name" master switch up
done

while read -r name script; do
  echo "=== $name, line ${script%.sh}"
  echo "$SANDBOX/$script" >"$SANDBOX/$name/step"
  read -r status <"$SANDBOX/$name/status"
  [ "$status" = 0 ]
done <"$SANDBOX/steps"
