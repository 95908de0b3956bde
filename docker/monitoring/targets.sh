#!/bin/sh
# State handler that writes the alive members to a target file for Prometheus's file_sd_configs.
#
# Usage:
#   gossipd agent -event-handler='state=/etc/gossipd/targets.sh'
#
# Environment:
#   TARGETS    Output file (default: /etc/prometheus/gossipd/targets.json).
#   HTTP_PORT  Port of the agents' -http-addr (default: 7380).
#
# stdin has one member per line: name, address, role and tags, separated by tabs. Names and tags are
# untrusted, so only the address, which the agent has validated, is used.
set -eu
targets=${TARGETS:-/etc/prometheus/gossipd/targets.json}
port=${HTTP_PORT:-7380}
awk -F '\t' -v port="$port" '
  BEGIN { printf "[{\"targets\": [" }
  {
    host = (index($2, ":") ? "[" $2 "]" : $2)
    printf "%s\"%s:%s\"", (NR > 1 ? ", " : ""), host, port
  }
  END { print "]}]" }
' > "$targets.tmp"
mv "$targets.tmp" "$targets"
