#!/bin/sh
# Runs when a member leaves, fails or is reaped.
exec /handlers/update.sh
