#!/bin/sh
# Event handler that keeps the servers of an nginx upstream in sync with the alive members.
#
# Usage:
#   gossipd agent -handler-pool role=web -event-handler '*=/etc/gossipd/nginx.sh' ...
#
# Add the begin and end marker lines to the upstream. On every membership event, the script
# regenerates the lines between them and leaves the rest of the file unchanged. nginx rejects a
# config with an empty upstream, so if all members have left, the script writes a placeholder server
# marked `down` and nginx responds with 502.
#
# Install backends.sh (selects the servers) and update-block.sh (replaces the file) in the same
# directory. You can also run the script manually, but always run it as the same user.
#
# Environment:
#   GOSSIPD, BACKEND_ROLE, BACKEND_PORT  See backends.sh.
#   NGINX_CFG             Config file (default: /etc/nginx/nginx.conf). Must be the main file,
#                         because it is validated as a complete configuration.
#   NGINX_BEGIN           Begin marker (default: "# gossipd begin", optionally with the role).
#   NGINX_END             End marker (default: "# gossipd end", optionally with the role).
#   NGINX_SERVER_OPTIONS  Parameters for each server (default: max_fails=5 fail_timeout=2s).
#   NGINX_CHECK           Shell command that validates the config (default: nginx -t -q -c "$1").
#   NGINX_RELOAD          Shell command that reloads nginx (default: send SIGHUP to the master
#                         process, and wait for a new worker). It must exit with 2 if nginx is not
#                         running, or the change is rolled back.
#   NGINX_PID_FILE        PID file (default: /run/nginx.pid).
set -eu
self=$(readlink -f -- "$0") pid_file=${NGINX_PID_FILE:-/run/nginx.pid}

case ${1:-} in
  lines)
    servers=$(sed -n 's/^ *server \([^ ]*\):\([0-9]*\) .*; # \([^ ]*\)$/\3 \1 \2/p' "${2:-/dev/null}" |
      sh "${self%/*}/backends.sh" -)
    [ -n "$servers" ] || echo '        server 127.0.0.1:1 down;'
    printf '%s\n' "$servers" | while read -r name host port; do
      [ -z "$name" ] || printf '        server %s:%s %s; # %s\n' "$host" "$port" \
        "${NGINX_SERVER_OPTIONS:-max_fails=5 fail_timeout=2s}" "$name"
    done
    ;;
  check)
    if [ -n "${NGINX_CHECK:-}" ]; then exec sh -c "$NGINX_CHECK" sh "$2"; fi
    sh "${self%/*}/update-block.sh" --check "$pid_file" "$2" nginx -t -q -c "$2"
    ;;
  reload)
    if [ -n "${NGINX_RELOAD:-}" ]; then exec sh -c "$NGINX_RELOAD"; fi
    exec sh "${self%/*}/update-block.sh" --reload "$pid_file" 'nginx|openresty|angie' HUP
    ;;
  '')
    case ${SERF_EVENT:-} in user | query) exit 0 ;; *) ;; esac
    exec sh "${self%/*}/update-block.sh" "${NGINX_CFG:-/etc/nginx/nginx.conf}" \
      "${NGINX_BEGIN:-# gossipd begin}" "${NGINX_END:-# gossipd end}" "$self"
    ;;
  *)
    echo "nginx.sh: takes no arguments" >&2
    exit 1
    ;;
esac
