#!/bin/sh
# Runs the application (this script's arguments) and "gossipd agent", and ends when either does.
# On SIGTERM, the agent stops first, so that the server is drained while the application still responds.
# The exit status is the application's, unless the agent has failed by itself.

# Waits for the process $1 and returns its status. A trap interrupts "wait", which then has to start again.
wait_for() {
  until
    signalled=
    wait "$1"
    result=$?
    [ -z "$signalled" ]
  do :; done
  return "$result"
}

# Each shell starts its children before it sets a trap. They would inherit it for a moment, and could lose a signal.
"$@" &
app=$!

# A shell cannot wait for the first of two processes, so this subshell waits for the agent.
(
  stopping=
  gossipd agent &
  agent=$!
  # A second signal would make the agent exit without finishing its drain and its leave.
  trap 'signalled=yes; [ -n "$stopping" ] || kill "$agent" 2>/dev/null; stopping=yes' TERM
  wait_for "$agent"
  status=$?
  kill -s "${APP_STOP_SIGNAL:-TERM}" "$app" 2>/dev/null
  [ -n "$stopping" ] || exit "$status"
) &
watcher=$!

trap 'signalled=yes; kill "$watcher" 2>/dev/null' TERM INT
wait_for "$app"
status=$?
kill "$watcher" 2>/dev/null
wait_for "$watcher" 2>/dev/null
agent_status=$?
case $agent_status in
  # If the application fails immediately, SIGTERM can reach the subshell before it has set its trap. It then exits with 143.
  0 | 143) exit "$status" ;;
  *) exit "$agent_status" ;;
esac
