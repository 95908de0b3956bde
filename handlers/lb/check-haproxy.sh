#!/bin/sh
# HAProxy health check for keepalived's vrrp_script. Requires socat.
#
# Usage: check-haproxy.sh SOCKET
#
# Exits with 0 if HAProxy responds on its stats socket. Checking the PID is not enough, because
# `kill -0` also succeeds for a zombie.
set -u
[ $# -eq 1 ] || {
  echo "usage: ${0##*/} SOCKET" >&2
  exit 2
}
printf 'show info\n' | socat -t 1 -T 1 - "UNIX-CONNECT:$1" 2>/dev/null | grep -q '^Pid: '
