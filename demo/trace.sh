#!/bin/sh
# Usage: trace.sh HANDLER
# Appends the event and its input to the file HANDLER_TRACE, which the demo displays, and then runs
# HANDLER with the same input.
set -eu

input=$(cat)
printf 'SERF_EVENT=%s %s\n%s\n' "$SERF_EVENT" "${1##*/}" "$input" >>"$HANDLER_TRACE"
printf '%s\n' "$input" | "$1"
