#!/bin/sh
# Runs haproxy.sh, for setups that register one script per event type. Registering haproxy.sh for
# all events has the same effect. See haproxy.sh for the environment variables.
# Register this script for member-leave,member-failed.
exec sh "$(dirname -- "$0")/haproxy.sh"
