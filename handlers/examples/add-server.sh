#!/bin/sh
# A member-join handler for -handler-pool, which passes only valid names and addresses. It appends
# a server line for each member, so the backend must be the last section of the file.
set -eu
file=${HAPROXY_CFG:-/etc/haproxy/haproxy.cfg}
config=$(cat "$file")
while read -r name address tags; do
  port=$(printf ',%s,\n' "$tags" | sed -n 's/.*[[:space:],]port=\([0-9]*\),.*/\1/p')
  line="    server $name $address:${port:-80}"
  # Dropping the member's previous line makes the script safe to run twice.
  config=$(printf '%s\n' "$config" | tac |
    awk -v name="$name" '/^(backend|listen)/ { done = 1 } done || $1 " " $2 != "server " name' |
    tac && echo "$line")
done
cp -p "$file" "$file.new"
printf '%s\n' "$config" >"$file.new"
haproxy -c -f "$file.new"
mv "$file.new" "$file"
kill -USR2 "$(cat "${HAPROXY_PID_FILE:-/run/haproxy.pid}")"
