#!/bin/sh
# A member-leave,member-failed handler for -handler-pool. It removes each member's server line from
# $LB_DIR/web.cfg, and reloads HAProxy. See add-server.sh.
set -eu
# Without LB_DIR, the servers are in HAProxy's main file, which single-file.sh edits.
if [ -z "${LB_DIR:-}" ] || [ -n "${HAPROXY_CFG:-}" ]; then
  script=$(dirname -- "$0")/single-file.sh
  [ -e "$script" ] || script=$(gossipd path handlers/examples/single-file.sh)
  exec sh "$script" remove
fi

cd "$LB_DIR"
config=$(cat web.cfg)
while read -r name _; do
  config=$(printf '%s\n' "$config" | grep -vF " server $name ")
done
printf '%s\n' "$config" >web.new
haproxy -c -f haproxy.cfg -f web.new
mv web.new web.cfg

# A short form of reload-haproxy.sh, so that a copy of this script needs no other file. HAProxy has
# accepted the reload only if it has started a new worker.
master() { echo "$1" | socat -t 30 - UNIX-CONNECT:master.sock,retry=100,interval=0.05; }
worker() { master 'show proc' | awk '/^# workers/ { getline; print $1 + 0 }' | grep .; }
is_busy() { awk '{ print } /Another reload is still in progress/ { busy = 1 } END { exit !busy }'; }
old=$(worker || worker) began=$(date +%s)
# HAProxy closes all its ports for two seconds while it fails to bind one, so the agent's retries would
# cause an outage. After such a rejection, a handler waits 30 seconds, or until there is a new worker.
if [ -n "${SERF_EVENT:-}" ] && [ -f master.sock.rejected ] &&
  awk -v now="$began" -v worker="$old" '{ age = now - $1; getline; same = $1 == worker }
    END { exit !(same && age >= 0 && age < 30) }' master.sock.rejected; then
  echo 'HAProxy rejected the reload less than 30 s ago; check its log, fix the cause, and reload it' >&2
  exit 1
fi
while master reload | is_busy; do sleep 0.2; done
new=$(worker || worker)
rm -f master.sock.rejected
if [ "$new" = 0 ] || [ "$new" = "$old" ]; then
  ended=$(date +%s)
  [ $((ended - began)) -lt 2 ] || printf '%s\n' "$ended" "$new" >master.sock.rejected
  echo 'HAProxy rejected the reload' >&2
  exit 1
fi
