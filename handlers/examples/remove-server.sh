#!/bin/sh
# A member-leave handler for -handler-pool. It removes each member from the last section of the file.
set -eu
file=${HAPROXY_CFG:-/etc/haproxy/haproxy.cfg}
config=$(cat "$file")
while read -r name _; do
  config=$(printf '%s\n' "$config" | tac |
    awk -v name="$name" '/^(backend|listen)/ { done = 1 } done || $1 " " $2 != "server " name' | tac)
done
cp -p "$file" "$file.new"
printf '%s\n' "$config" >"$file.new"
haproxy -c -f "$file.new"
mv "$file.new" "$file"
kill -USR2 "$(cat "${HAPROXY_PID_FILE:-/run/haproxy.pid}")"
