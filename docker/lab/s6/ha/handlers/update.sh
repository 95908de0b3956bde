#!/bin/sh
# Writes one file per server in rotation to /nodes, renders HAProxy's server lines from those
# files and server.template, and reloads HAProxy.
#
# The script reads the whole pool and ignores the event, so it is safe to run twice.
# It relies on the bundled handlers in $HANDLERS:
#
# - backends.sh lists the servers, whose names are safe in a file name or config file.
# - update-block.sh takes a lock, calls this script back for the new lines, validates the config,
#   replaces it atomically, and rolls back if the reload fails.
# - reload-haproxy.sh reloads HAProxy, and fails unless it accepts the new config.
set -eu
nodes=/nodes

case ${1:-} in
  '')
    exec sh "$HANDLERS/update-block.sh" /etc/haproxy/haproxy.cfg \
      '# gossipd begin web' '# gossipd end web' "$0"
    ;;
  lines)
    servers=$(sh "$HANDLERS/backends.sh")
    printf '%s\n' "$servers" | while read -r name address port; do
      [ -n "$name" ] || continue
      echo "$name $address $port" > "$nodes/.new"
      mv -f "$nodes/.new" "$nodes/$name"
    done
    for file in "$nodes"/*; do
      printf '%s\n' "$servers" | cut -d ' ' -f 1 | grep -qxF -e "${file##*/}" || rm -f "$file"
    done
    for file in "$nodes"/*; do
      [ ! -f "$file" ] || cat "$file"
    done | awk '
      FILENAME != "-" { template = template $0 "\n"; next }
      {
        line = template
        gsub(/\{name\}/, $1, line)
        gsub(/\{address\}/, $2, line)
        gsub(/\{port\}/, $3, line)
        printf "%s", line
      }' /handlers/server.template -
    ;;
  check) exec sh "$HANDLERS/haproxy.sh" "$@" ;;
  reload) exec sh "$HANDLERS/reload-haproxy.sh" "$HAPROXY_MASTER_SOCKET" ;;
  *)
    echo "update.sh: takes no arguments" >&2
    exit 1
    ;;
esac
