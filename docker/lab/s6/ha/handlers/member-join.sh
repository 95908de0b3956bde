#!/bin/sh
# A member came, or has other tags.
exec /handlers/update.sh
