#!/bin/sh
# Runs when a member joins or changes its tags.
exec /handlers/update.sh
