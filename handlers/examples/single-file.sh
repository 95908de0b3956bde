#!/bin/sh
# Usage: single-file.sh add|remove
#
# add-server.sh and remove-server.sh run this script if HAProxy has a single configuration file. It
# edits the server lines in the last section of that file, which must be the backend.
#
# Environment:
#   HAPROXY_CFG            Config file (default: /etc/haproxy/haproxy.cfg).
#   HAPROXY_PID_FILE       PID file, as in haproxy -W -p (default: /run/haproxy.pid).
#   HAPROXY_MASTER_SOCKET  Master socket, as in haproxy -W -S (default: reload with a signal).
set -eu
action=${1:?usage: single-file.sh add|remove} file=${HAPROXY_CFG:-/etc/haproxy/haproxy.cfg}
reloader=$(dirname -- "$0")/../haproxy.sh
[ -e "$reloader" ] || reloader=$(gossipd path handlers/haproxy.sh)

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

# Copies the configuration on stdin, without the line of the server $1 in the last backend.
drop_server() {
  name=$1 awk '
    /^(backend|listen)/ { last_backend = NR }
    { lines[NR] = $0; is_server[NR] = ($1 " " $2 == "server " ENVIRON["name"]) }
    END { for (i = 1; i <= NR; i++) if (i < last_backend || !is_server[i]) print lines[i] }'
}

config=$(cat "$file") status=0
while read -r name address tags; do
  if [ "$action" = add ] && ! port=$(print_port "$name" "$tags"); then
    echo "skipping $name: its port tag is ambiguous" >&2
    status=1
    continue
  fi
  # Dropping the member's previous line makes the script safe to run twice.
  config=$(printf '%s\n' "$config" | drop_server "$name")
  [ "$action" = add ] || continue
  config=$(printf '%s\n    server %s %s:%s' "$config" "$name" "$address" "${port:-80}")
done
cp -p "$file" "$file.new"
printf '%s\n' "$config" >"$file.new"
haproxy -c -f "$file.new"
mv "$file.new" "$file"
# The default socket of haproxy.sh may belong to another HAProxy than the PID file does.
HAPROXY_MASTER_SOCKET=${HAPROXY_MASTER_SOCKET:-/dev/null} sh "$reloader" reload
exit "$status"
