#!/bin/sh
# Event handler that appends every event to a log file, one line per member or payload line.
#
# Usage:
#   gossipd agent -event-handler /etc/gossipd/log.sh ...
#
# Example output:
#   2026-01-31T23:59:59Z member-join web1	10.0.0.1	web	port=80,role=web
#   2026-01-31T23:59:59Z user deploy v1.2
#
# Names and payloads are untrusted, so control characters are replaced with "?" and long lines are
# truncated.
#
# Environment:
#   GOSSIPD_EVENT_LOG  Log file (default: /var/log/gossipd-events.log).
set -eu
export LC_ALL=C

prefix="$(date -u +%Y-%m-%dT%H:%M:%SZ) ${SERF_EVENT:-} ${SERF_USER_EVENT:-}${SERF_QUERY_NAME:-}"
prefix=$(printf '%s' "${prefix% }" | tr '\000-\037\177' '?' | cut -c 1-300)
export prefix
{
  cat
  # Log the event even if its payload is empty.
  case ${SERF_EVENT:-} in user | query) echo ;; *) ;; esac
} | tr '\000-\010\013-\037\177' '?' | cut -c 1-1000 |
  awk 'NF || NR == 1 { print ENVIRON["prefix"] " " $0 }' >>"${GOSSIPD_EVENT_LOG:-/var/log/gossipd-events.log}"
