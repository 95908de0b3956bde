#!/bin/sh
# Starts the agent, which runs HAProxy.
#
# Docker gives the addresses of stopped containers to others, so a saved server list could send requests to an
# internal service. The list is therefore kept only if Docker's DNS shows that "web" still has all its addresses.
set -eu

has_stale_address() {
  addresses=$(timeout 2 getent ahosts web | cut -d ' ' -f 1)
  awk '$1 == "server" { sub(/:[0-9]+$/, "", $3); print $3 }' "$LB_DIR/web.cfg" | tr -d '[]' | grep -qvxF "$addresses"
}

if [ "${KEEP_SERVERS:-}" != true ] && has_stale_address; then
  echo 'start.sh: a saved server is gone, so the balancer starts without its saved servers, and is not paused' >&2
  sed -i '/^ *server /d' "$LB_DIR/web.cfg"
  # The agent would otherwise restore the same servers.
  rm -rf "$GOSSIPD_SNAPSHOT_PATH.pool"
fi

# On USR1, HAProxy finishes its requests.
exec gossipd run -stop-signal USR1 -- "$@"
