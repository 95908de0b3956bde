#!/bin/sh
# Event handler that dispatches each event to the script named after it.
#
# Usage:
#   gossipd agent -event-handler /etc/gossipd/router.sh ...
#
# Scripts:
#   member-join.sh, member-leave.sh, member-failed.sh, member-update.sh, member-reap.sh
#   user-NAME.sh   Handles the user event NAME.
#   query-NAME.sh  Handles the query NAME. Its output is the response.
#   state.sh       Runs if the router is registered as a state handler: state=/etc/gossipd/router.sh
#
# Events without an executable script are ignored, and such queries get no response. Event names are
# untrusted, so they may contain only letters, digits, ".", "_" and "-".
#
# Environment:
#   ROUTER_DIR  Directory that contains the scripts (default: the directory of this script).
set -eu
export LC_ALL=C

case ${SERF_EVENT:-} in
  user) script=user-${SERF_USER_EVENT:-} ;;
  query) script=query-${SERF_QUERY_NAME:-} ;;
  member-join | member-leave | member-failed | member-update | member-reap | state)
    script=$SERF_EVENT
    ;;
  *)
    echo "router.sh: SERF_EVENT is unset or unknown; run this script as an event handler" >&2
    exit 1
    ;;
esac
case $script in
  *- | *[!A-Za-z0-9._-]*)
    echo "router.sh: no script is installed for this name" >&2
    exit 1
    ;;
esac
script=${ROUTER_DIR:-$(dirname -- "$(readlink -f -- "$0")")}/$script.sh
# With -handler-pool, the leave script also handles failures unless they have their own script.
if [ "$SERF_EVENT${SERF_POOL_SERVERS+ in pool}" = 'member-failed in pool' ] && [ ! -x "$script" ]; then
  script=${script%/*}/member-leave.sh SERF_EVENT=member-leave
fi
[ -x "$script" ] || exit 0
exec "$script"
