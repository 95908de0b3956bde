#!/bin/sh
# Reloads HAProxy through its master socket, and waits until it has accepted the new configuration.
#
# Usage: reload-haproxy.sh SOCKET
#
# Start HAProxy with: haproxy -W -S SOCKET ...
# The script needs socat and no other file. Its exit status is 0 if a new worker has started, 2 if
# HAProxy is not running or cannot be reached, and 1 for any other failure.
set -eu
socket=${1:-}

# haproxy.sh has a copy of the next three functions, because each script is installed on its own.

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
reload_through_socket "$status"
