#!/bin/sh
# A member left, or failed.
exec /handlers/update.sh
