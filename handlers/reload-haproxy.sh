#!/bin/sh
# Reloads HAProxy through its master socket, and waits until it has accepted the new configuration.
#
# Usage: reload-haproxy.sh SOCKET
#
# Start HAProxy with: haproxy -W -S SOCKET ...
# The script needs socat and no other file. Its exit status is 0 if a new worker has started, 2 if
# HAProxy is not running or cannot be reached, and 1 for any other failure.
#
# In a handler, it fails without a reload for 30 seconds after HAProxy has failed to bind a port. It
# records that in SOCKET.rejected, or in a temporary file if it cannot write to that directory.
set -eu
socket=${1:-}

# haproxy.sh has a copy of the next five functions, because each script is installed on its own.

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

die() {
  echo "${0##*/}: $1" >&2
  exit "${2:-1}"
}

if [ $# -ne 1 ] || [ -z "$socket" ]; then die "expected one argument, the path of HAProxy's master socket"; fi
command -v socat >/dev/null || die "socat is not installed, or not on the PATH"

# The master refuses connections while it starts, and before HAProxy 2.7 also while it reloads.
tries=0
until status=$(reload_status) && [ -n "$status" ]; do
  [ $((tries += 1)) -le 100 ] ||
    die "no response on $socket; start HAProxy with -W -S and a socket that this user can write to" 2
  sleep 0.05
done

record=$socket.rejected
[ -w "$(dirname -- "$socket")" ] ||
  record=${TMPDIR:-/tmp}/gossipd-$(id -u)-$(printf %s "$socket" | cksum | cut -d ' ' -f 1).rejected
reload_with_backoff "$record" print_current_worker reload_through_socket "$status"
