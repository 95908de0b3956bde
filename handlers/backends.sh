#!/bin/sh
# Prints the alive members that have a given role, sorted, as one "NAME ADDRESS PORT" line each.
# haproxy.sh and nginx.sh build their server lists from this output, and so can a handler for
# another proxy. Members whose `state` tag is set to anything but "ready" (starting, draining,
# maint) are omitted.
#
# With -handler-pool, it prints the servers that the agent has in rotation instead, and selects by
# role only if BACKEND_ROLE is set.
#
# Usage: backends.sh [-]
#
# Environment:
#   GOSSIPD        Command that lists the members (default: gossipd; serf also works).
#   SERF_RPC_ADDR  RPC address of the agent, read by that command.
#   BACKEND_ROLE   Value of the `role` tag to select (default: web).
#   BACKEND_PORT   Port for members without a `port` tag (default: 80).
#
# Exit status 3 means that no server is available, but not because all of them left gracefully. This
# node may be partitioned, or the first member may still be starting. The caller should keep its
# previous list and rely on the proxy's health checks.
#
# With "-", the script reads the previous list from stdin, in the format of its output. If no server
# is available and some of those members have left, are draining, have another role or were reaped,
# it prints the rest of that list instead of exiting with 3.
#
# Names and tags are untrusted input. A member whose name, address or port does not match a strict
# pattern is skipped and reported on stderr, so the output is safe to put in a config file. The
# script parses JSON because a crafted name cannot inject a line or column there. Both gossipd and
# serf print one field per line, and the indentation gives the nesting level.
set -eu
export LC_ALL=C role="${BACKEND_ROLE:-web}" port="${BACKEND_PORT:-80}"

if [ -n "${SERF_POOL_SERVERS_OMITTED:-}" ]; then
  echo "backends.sh: the pool is too large for SERF_POOL_SERVERS; use a state handler or -lb" >&2
  exit 1
elif [ -n "${SERF_POOL_SERVERS+set}" ]; then
  # The agent has validated the names, addresses and ports.
  printf '%s\n' "$SERF_POOL_SERVERS" | awk -F '\t' '
    NF && (ENVIRON["BACKEND_ROLE"] == "" || $4 == ENVIRON["role"]) {
      print $1, ($2 ~ /:/ ? "[" $2 "]" : $2), ($3 == "" ? ENVIRON["port"] : $3)
    }'
  exit
fi

members=$("${GOSSIPD:-gossipd}" members -format=json) || {
  echo "backends.sh: $members" >&2
  exit 1
}
{
  [ "${1:-}" != - ] || sed 's/^/previous /'
  printf '%s\n' "$members"
} | awk '
  function string_value(line) {
    sub(/^ *"[a-z]*": "/, "", line)
    sub(/",?$/, "", line)
    return line
  }
  function is_host(host,   part) {
    if (host ~ /^\[[0-9a-f:]+\]$/) return 1
    if (host !~ /^[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+$/) return 0
    split(host, part, ".")
    return part[1] < 256 && part[2] < 256 && part[3] < 256 && part[4] < 256
  }
  function is_port(port) { return port ~ /^[1-9][0-9]*$/ && length(port) < 6 && port + 0 < 65536 }
  function is_name(name) { return name ~ /^[A-Za-z0-9][A-Za-z0-9._-]*$/ && length(name) <= 128 }
  function skip(name) {
    gsub(/[^A-Za-z0-9._-]/, "?", name)
    print "backends.sh: skipping invalid name, address or port: " substr(name, 1, 60) | "cat >&2"
  }

  # A member that is missing from the list may not have been discovered yet, unless this is a reap.
  function is_gone(name) { return name in gone ? gone[name] : ENVIRON["SERF_EVENT"] == "member-reap" }

  /^previous / && is_name($2) && is_host($3) && is_port($4) { previous[$2] = $3 " " $4 }
  /^  "members": / { has_members = 1 }
  /^    \{/ { name = host = status = role = state = ""; port = ENVIRON["port"] }
  /^      "name": "/ { name = string_value($0) }
  /^      "addr": "/ { host = string_value($0); sub(/:[0-9]+$/, "", host) }
  /^      "status": "/ { status = string_value($0) }
  /^        "role": "/ { role = string_value($0) }
  /^        "port": "/ { port = string_value($0) }
  /^        "state": "/ { state = string_value($0) }
  /^    }/ {
    gone[name] = role != ENVIRON["role"] || status ~ /^(left|leaving)$/ || state !~ /^(ready|starting)?$/
  }
  /^    }/ && role == ENVIRON["role"] {
    if (status == "left" || status == "leaving") left++
    else if (status != "alive") failed++
    else if (state == "starting") next
    else if (state != "" && state != "ready") left++
    else if (!is_name(name) || !is_host(host) || !is_port(port)) skip(name)
    else {
      print name, host, port | "sort"
      alive++
    }
  }
  END {
    if (!has_members) exit 2
    if (alive || (left && !failed)) exit 0
    for (name in previous) removed += is_gone(name)
    if (!removed) exit 3
    for (name in previous) if (!is_gone(name)) print name, previous[name] | "sort"
  }'
