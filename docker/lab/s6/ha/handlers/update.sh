#!/bin/sh
# Writes one file per alive and ready member to /nodes, renders HAProxy's server lines from those
# files and server.template, and reloads HAProxy.
#
# The script reads the current member list and ignores the event, so lost, coalesced or duplicate
# events are harmless. It relies on the bundled handlers in $HANDLERS:
#
# - backends.sh rejects names and addresses that are unsafe in a file name or config file.
# - update-block.sh takes a lock, calls this script back for the new lines, validates the config,
#   replaces it atomically, and rolls back if the reload fails.
set -eu
nodes=/nodes

case ${1:-} in
  '')
    exec sh "$HANDLERS/update-block.sh" /etc/haproxy/haproxy.cfg \
      '# gossipd begin web' '# gossipd end web' "$0"
    ;;
  lines)
    # backends.sh exits with 3 if no server is available and not all of them left gracefully. `set
    # -e` propagates that status, which keeps the current list, minus the members that are gone.
    servers=$(cat "$nodes"/* 2>/dev/null | sh "$HANDLERS/backends.sh" -)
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
  check | reload) exec sh "$HANDLERS/haproxy.sh" "$@" ;;
  *)
    echo "update.sh: takes no arguments" >&2
    exit 1
    ;;
esac
