#!/bin/sh
# A member-leave handler for -handler-pool. It removes the lines that add-server.sh wrote.
set -eu
file=${HAPROXY_CFG:-/etc/haproxy/haproxy.cfg}
config=$(cat "$file")
while read -r name _; do
  config=$(printf '%s\n' "$config" | grep -vF " server $name ")
done
cp -p "$file" "$file.new"
printf '%s\n' "$config" >"$file.new"
haproxy -c -f "$file.new"
mv "$file.new" "$file"
kill -USR2 "$(cat "${HAPROXY_PID_FILE:-/run/haproxy.pid}")"
