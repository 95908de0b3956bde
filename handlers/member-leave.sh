#!/bin/sh
# Runs haproxy.sh, for setups that register one script per event type. Registering haproxy.sh for
# all events has the same effect. See haproxy.sh for the environment variables.
# Without -handler-pool, register this script for member-failed too.
exec sh "$(dirname -- "$0")/haproxy.sh"
