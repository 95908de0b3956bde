#!/bin/sh
# Runs when a server enters rotation.
exec /handlers/update.sh
