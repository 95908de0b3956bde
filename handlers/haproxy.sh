#!/bin/sh
# Event handler that keeps the servers of an HAProxy backend in sync with the alive members.
#
# Usage:
#   gossipd agent -handler-pool role=web -event-handler '*=/etc/gossipd/haproxy.sh' ...
#
# Add the begin and end marker lines to the backend. On every membership event, the script
# regenerates the lines between them and leaves the rest of the file unchanged. If all members have
# left, the backend is empty and HAProxy responds with 503.
#
# Install backends.sh (selects the servers) and update-block.sh (replaces the file) in the same
# directory. You can also run the script manually, but always run it as the same user.
#
# Environment:
#   GOSSIPD, BACKEND_ROLE, BACKEND_PORT  See backends.sh.
#   HAPROXY_CFG             Config file (default: /etc/haproxy/haproxy.cfg).
#   HAPROXY_BEGIN           Begin marker (default: "# gossipd begin", optionally with the role).
#   HAPROXY_END             End marker (default: "# gossipd end", optionally with the role).
#   HAPROXY_SERVER_OPTIONS  Options appended to each server line, such as "check".
#   HAPROXY_CHECK           Shell command that validates the config (default: haproxy -c -f "$1").
#   HAPROXY_RELOAD          Shell command that reloads HAProxy (default: use the master socket if
#                           available, otherwise send SIGUSR2 to the master process). It must exit
#                           with 2 if HAProxy is not running, or the change is rolled back.
#   HAPROXY_MASTER_SOCKET   Master socket, as in haproxy -W -S (default: /run/haproxy-master.sock).
#                           Requires socat.
#   HAPROXY_PID_FILE        PID file, as in haproxy -W -p (default: /run/haproxy.pid).
#
# Either way, the script waits until HAProxy has accepted the reload. Prefer the master socket, which
# reports a failure sooner and needs no permission to signal HAProxy. As a handler, it does not reload
# for 30 seconds after HAProxy has failed to bind a port, and records that in HAPROXY_CFG.gossipd-rejected.
set -eu
self=$(readlink -f -- "$0") socket=${HAPROXY_MASTER_SOCKET:-/run/haproxy-master.sock}
pid_file=${HAPROXY_PID_FILE:-/run/haproxy.pid} config=${HAPROXY_CFG:-/etc/haproxy/haproxy.cfg}

# These functions are a copy of those in reload-haproxy.sh, so that this script does not need that file.

# Sends the command $1 to the master, and prints the reply. It waits for $2 seconds, or 5 by default.
master_command() {
  echo "$1" | socat -t "${2:-5}" - "UNIX-CONNECT:$socket" 2>/dev/null
}

# Prints the master's reload count, its number of failed reloads and the first worker's PID. Before
# HAProxy 2.5, a <relative PID> column precedes the reload count, and failures are not counted.
reload_status() {
  master_command 'show proc' | awk '
    /<relative PID>/ { offset = 1 }
    /^# old workers/ { exit }
    $2 == "master" { reloads = $(3 + offset); failed = $4 == "[failed:" ? $5 + 0 : "unknown" }
    $2 == "worker" && !worker { worker = $1 }
    END { if (reloads != "") print reloads, failed, worker + 0 }'
}

# Reloads the master, whose reload_status is $1, and succeeds if it has started a new worker.
reload_through_socket() {
  tries=0
  while :; do
    reply=$(master_command reload 300) || :
    case $reply in
      Success=1*) return ;;
      # HAProxy 3.1 and later refuse while they load for another program, which may have read the old file.
      *'Another reload is still in progress'*) [ $((tries += 1)) -le 1500 ] || break ;;
      *) break ;;
    esac
    sleep 0.2
  done
  # Before HAProxy 2.7, there is no reply, and the master is unreachable until the reload has finished.
  tries=0
  while [ -z "$reply" ] && [ $((tries += 1)) -le 600 ]; do
    case $(reload_status) in
      '' | "${1%% *} "*) sleep 0.05 ;;
      *' unknown 0' | *" unknown ${1##* }") break ;;
      *' unknown '* | *' 0 '*) return ;;
      *) break ;;
    esac
  done
  [ -z "$reply" ] || printf '%s\n' "$reply" >&2
  echo "${0##*/}: HAProxy did not accept the reload; check its log" >&2
  return 1
}

print_current_worker() {
  reload_status | cut -d ' ' -f 3
}

# Runs the command $3... to reload HAProxy. The function $2 prints the workers, and $1 is a file for the
# last rejection. HAProxy closes all its ports for two seconds while it fails to bind one, so the agent's
# retries would cause an outage. After a rejection that took that long, a handler therefore does not
# reload for 30 seconds, unless HAProxy has started a new worker.
reload_with_backoff() {
  record=$1 print_workers=$2 began=$(date +%s)
  shift 2
  if [ -n "${SERF_EVENT:-}" ] && [ -n "$(find "$record" -type f -user "$(id -u)" 2>/dev/null)" ]; then
    read -r rejected_at <"$record" || rejected_at=0
    age=$((began - rejected_at))
    if [ "$age" -ge 0 ] && [ "$age" -lt 30 ] && [ "$(sed 1d "$record")" = "$($print_workers)" ]; then
      echo "${0##*/}: HAProxy did not accept the reload $age s ago, so the next one waits until 30 s have \
passed; check its log for a port that it cannot bind, fix that, and reload it" >&2
      return 1
    fi
  fi
  "$@" && result=0 || result=$?
  rm -f -- "$record" 2>/dev/null || :
  ended=$(date +%s)
  if [ "$result" -eq 1 ] && [ $((ended - began)) -ge 2 ]; then
    (set -C && printf '%s\n' "$ended" "$($print_workers)" >"$record") || :
  fi
  return "$result"
}

# The next two functions serve a master without a socket.

print_workers_of_master() {
  sh "${self%/*}/update-block.sh" --workers "$pid_file" 'haproxy|hapee' USR2 2>/dev/null
}

reload_by_signal() {
  sh "${self%/*}/update-block.sh" --reload "$pid_file" 'haproxy|hapee' USR2
}

case ${1:-} in
  lines)
    servers=$(sed -n 's/^ *server \([^ ]*\) \([^ ]*\):\([0-9]*\).*/\1 \2 \3/p' "${2:-/dev/null}" |
      sh "${self%/*}/backends.sh" -)
    printf '%s\n' "$servers" | while read -r name host port; do
      [ -z "$name" ] || printf '    server %s %s:%s%s\n' "$name" "$host" "$port" \
        "${HAPROXY_SERVER_OPTIONS:+ $HAPROXY_SERVER_OPTIONS}"
    done
    ;;
  check)
    if [ -n "${HAPROXY_CHECK:-}" ]; then exec sh -c "$HAPROXY_CHECK" sh "$2"; fi
    # The master creates both files, so either one shows which user it runs as.
    [ -s "$pid_file" ] || pid_file=$socket
    sh "${self%/*}/update-block.sh" --check "$pid_file" "$2" haproxy -c -f "$2" >/dev/null
    ;;
  reload)
    if [ -n "${HAPROXY_RELOAD:-}" ]; then exec sh -c "$HAPROXY_RELOAD"; fi
    before=$(reload_status) record=$(readlink -f -- "$config" || echo "$config").gossipd-rejected
    if [ -z "$before" ]; then
      # The socket is missing or left over from an earlier run, or socat is not installed.
      reload_with_backoff "$record" print_workers_of_master reload_by_signal
    else
      reload_with_backoff "$record" print_current_worker reload_through_socket "$before"
    fi
    ;;
  '')
    case ${SERF_EVENT:-} in user | query) exit 0 ;; *) ;; esac
    exec sh "${self%/*}/update-block.sh" "$config" \
      "${HAPROXY_BEGIN:-# gossipd begin}" "${HAPROXY_END:-# gossipd end}" "$self"
    ;;
  *)
    echo "haproxy.sh: takes no arguments" >&2
    exit 1
    ;;
esac
