#!/bin/sh
# Runs when a server leaves rotation or fails.
exec /handlers/update.sh
