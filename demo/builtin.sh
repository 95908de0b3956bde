#!/bin/sh
# Event handler that keeps the server list of the demo's built-in proxy in sync with the
# cluster, as handlers/haproxy.sh does for HAProxy.
#
# Environment:
#   BACKENDS       Path of handlers/backends.sh, which lists the servers.
#   BALANCER_LIST  Server list file that the proxy reads.
#   BALANCER_PID   PID of the proxy, which rereads the file on SIGHUP.
set -eu

new=$BALANCER_LIST.new
status=0
"$BACKENDS" >"$new" || status=$?
# Exit status 3 means that no server is available, as at startup. Keep the current list.
[ "$status" -ne 3 ] || exit 0
[ "$status" -eq 0 ] || exit "$status"
if cmp -s "$new" "$BALANCER_LIST"; then
  rm "$new"
else
  mv "$new" "$BALANCER_LIST"
  kill -HUP "$BALANCER_PID"
fi
