#!/bin/sh -e
# Like the official entrypoint, this renders the templates only if the command is nginx.
for template in /etc/nginx/templates/*.template; do
  [ "$1" = nginx ] && [ -f "$template" ] || continue
  envsubst < "$template" > "/etc/nginx/conf.d/$(basename "$template" .template)"
done
exec "$@"
