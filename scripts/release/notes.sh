#!/bin/sh
# Usage: notes.sh VERSION BASE_URL <CHANGELOG.md
#
# Prints the changelog's section for VERSION, without its heading, and fails if it is missing or empty.
# Relative links do not work on a release page, so they are prefixed with BASE_URL.
set -eu
if [ $# -ne 2 ]; then
  echo "usage: ${0##*/} VERSION BASE_URL <CHANGELOG.md" >&2
  exit 2
fi

notes=$(awk -v heading="## $1" -v base="$2" '
  /^## / { selected = ($0 == heading); next }
  selected && (NF > 0 || started) {
    started = 1
    count = split($0, parts, /\]\(/)
    line = parts[1]
    for (i = 2; i <= count; i++) line = line "](" (parts[i] ~ /^https?:/ ? "" : base "/") parts[i]
    print line
  }
')
if [ -z "$notes" ]; then
  echo "${0##*/}: CHANGELOG.md has no notes for $1; list the changes under the heading \"## $1\", and tag that commit" >&2
  exit 1
fi
printf '%s\n' "$notes"
