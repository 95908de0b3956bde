#!/bin/sh
# Usage: load-routes.sh FILE TRAEFIK_DIRECTORY
#
# Installs FILE as TRAEFIK_DIRECTORY/dynamic/gossipd.yml, and waits until Traefik has loaded it.
# Traefik applies a changed file up to 2 seconds later, and sends requests to the removed servers
# until then.
#
# FILE must be outside the watched directory, so that Traefik never uses a server before gossipd
# knows that it does. The name of TRAEFIK_DIRECTORY must be that of Traefik's process, because
# gossipd looks for it in the reload command when it closes connections at a drain's deadline.
set -eu

file=${1:?usage: load-routes.sh FILE TRAEFIK_DIRECTORY}
directory=${2:?usage: load-routes.sh FILE TRAEFIK_DIRECTORY}/dynamic
# The `gossipd` entry point in traefik.yml.
url=http://127.0.0.1:8082

command -v curl >/dev/null || { echo "curl is not installed" >&2; exit 1; }

checksum=$(cksum <"$file" | tr ' ' -)
sed "s/@CHECKSUM@/$checksum/" "$file" >"$directory/gossipd.tmp"
# Traefik usually runs as another user, so the mode must not depend on the agent's umask. The routes
# contain no secrets, and the directory's permissions still apply.
chmod 644 "$directory/gossipd.tmp"
mv "$directory/gossipd.tmp" "$directory/gossipd.yml"

deadline=$(($(date +%s) + 10))
until problem=$(curl -fsS --noproxy '*' --max-time 2 -o /dev/null "$url/$checksum" 2>&1); do
  if [ "$(date +%s)" -ge "$deadline" ]; then
    echo "Traefik has not loaded $directory/gossipd.yml; check its log ($problem)" >&2
    exit 1
  fi
  sleep 0.1
done
