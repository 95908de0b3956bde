#!/bin/sh
# Usage: git tag | major-tag.sh VERSION
#
# Prints the major version if the image tag of that name should move to VERSION, and otherwise nothing.
# Users of that tag must get neither a pre-release, nor a downgrade when an older line is patched.
set -eu
version=${1:?"usage: git tag | ${0##*/} VERSION"}
major=${version%%.*}

newest=$(grep -Ex "v$major\.[0-9]+\.[0-9]+" | sort -t . -k 2,2n -k 3,3n | tail -n 1)
if [ "$newest" = "v$version" ]; then echo "$major"; fi
