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
old=$(worker || worker)
while master reload | is_busy; do sleep 0.2; done
new=$(worker || worker)
case $new in 0 | "$old") echo 'HAProxy rejected the reload' >&2; exit 1 ;; esac
