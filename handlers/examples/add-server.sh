#!/bin/sh
# A member-join handler in the style of Serf's examples. It writes a server line for each member to the
# backend in $LB_DIR/web.cfg, and reloads HAProxy. Run the agent with -handler-pool, which validates the
# names and addresses, and with -snapshot, so that it reports the servers that left while it was down.
# Start HAProxy with: haproxy -W -f "$LB_DIR" -S "$LB_DIR/master.sock"
set -eu
# Without LB_DIR, the servers are in HAProxy's main file, which single-file.sh edits.
if [ -z "${LB_DIR:-}" ] || [ -n "${HAPROXY_CFG:-}" ]; then
  script=$(dirname -- "$0")/single-file.sh
  [ -e "$script" ] || script=$(gossipd path handlers/examples/single-file.sh)
  exec sh "$script" add
fi

# Prints the port of the member $1 from SERF_POOL_SERVERS, or else from its tags $2. Commas in a tag's
# value are not escaped, so this fails if the tags appear to contain two ports.
print_port() {
  name=$1 tags=$2 awk 'BEGIN {
    count = split(ENVIRON["SERF_POOL_SERVERS"], servers, "\n")
    for (i = 1; i <= count; i++) {
      split(servers[i], fields, "\t")
      if (fields[1] "" == ENVIRON["name"]) { print fields[3]; exit }
    }
    tags = ENVIRON["tags"]
    sub(/.*\t/, "", tags)
    count = split("," tags, ports, ",port=")
    sub(/,.*/, "", ports[2])
    if (count > 2) exit 1
    if (ports[2] ~ /^[0-9]+$/) print ports[2]
  }'
}

cd "$LB_DIR"
config=$(cat web.cfg) status=0
while read -r name address tags; do
  if ! port=$(print_port "$name" "$tags"); then
    echo "skipping $name: its port tag is ambiguous" >&2
    status=1
    continue
  fi
  # Dropping the member's previous line makes the script safe to run twice.
  config=$(printf '%s\n' "$config" | grep -vF " server $name " &&
    echo "  server $name $address:${port:-8080}")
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
exit "$status"
