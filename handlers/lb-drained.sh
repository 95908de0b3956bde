#!/bin/sh
# Handler for the lb-drained query. Reports whether an HAProxy managed by haproxy.sh still sends
# requests to a node. Works with gossipd and Serf agents. Requires socat.
#
# Usage (the `balancer` tag marks the agent as a target for the query):
#   serf agent -tag balancer=haproxy -event-handler 'query:lb-drained=/etc/gossipd/lb-drained.sh' ...
#
# Before a node stops, it sets its `state` tag to "draining" (gossipd drain, or serf tags -set
# state=draining), and haproxy.sh removes it from the backend. The node then repeats the query, with
# its name as the payload, until the state in the response is "out":
#
#   {"balancer":"haproxy","node":"web1","state":"out","inUse":0}
#
# States:
#   serving   The node receives new requests.
#   draining  Requests are in flight, or an old worker that may be using the node is still running.
#   out       The node can stop safely.
#   unknown   HAProxy is unreachable.
#
# Environment:
#   HAPROXY_SOCKET         Stats socket (default: /run/haproxy-admin.sock).
#   HAPROXY_MASTER_SOCKET  Master socket, as in haproxy -W -S (default: /run/haproxy-master.sock).
#   BALANCER               Name of the balancer in the `balancer` tag (default: haproxy).
set -eu
export LC_ALL=C

haproxy_command() {
  echo "$2" | socat -t 5 - "UNIX-CONNECT:$1" 2>/dev/null || :
}

# Succeeds if the master socket belongs to the running HAProxy, although it did not respond. A master
# that is reloading refuses connections like a left-over socket, but its workers know the path.
is_master_busy() {
  [ -w "$master" ] || return 1
  case $(socat -u /dev/null "UNIX-CONNECT:$master" 2>&1) in *'Connection refused'*) ;; *) return 0 ;; esac
  haproxy_command "$socket" 'show env HAPROXY_MASTER_CLI' |
    grep -F -- "${master##*/}" | grep -q ^HAPROXY_MASTER_CLI=
}

IFS= read -r node || [ -n "${node:-}" ] || exit 0
case $node in
  # haproxy.sh never writes a server name with other characters.
  *[!A-Za-z0-9._-]*)
    echo "lb-drained.sh: the query payload is not a valid server name" >&2
    exit 1
    ;;
  *) export node ;;
esac

# Ask for the workers last, so that a reload between the two commands shows up as an old worker.
master=${HAPROXY_MASTER_SOCKET:-/run/haproxy-master.sock}
socket=${HAPROXY_SOCKET:-/run/haproxy-admin.sock}
servers=$(haproxy_command "$socket" 'show stat -1 4 -1')
workers=$(haproxy_command "$master" 'show proc')
old=$(printf '%s\n' "$workers" | awk '
  /^#/ { old = /^# old workers/; next }
  old && NF { count++ }
  END { print count + 0 }')
# The master does not respond during a reload, which is when old workers are most likely to exist.
if [ -z "$workers" ] && is_master_busy; then servers=; fi
export old
printf '%s\n' "$servers" | awk -F, -v balancer="${BALANCER:-haproxy}" '
  /^# pxname,/ { reachable = 1 }
  $2 == ENVIRON["node"] {
    in_use += $5
    if ($18 !~ /^MAINT/ && $18 !~ /^DRAIN/) serving = 1
  }
  END {
    in_use += ENVIRON["old"]
    state = !reachable ? "unknown" : serving ? "serving" : in_use ? "draining" : "out"
    printf "{\"balancer\":\"%s\",\"node\":\"%s\",\"state\":\"%s\",\"inUse\":%d}\n",
      balancer, ENVIRON["node"], state, in_use
  }'
