#!/bin/sh
# Like the official entrypoint, this keeps HAProxy in the foreground, in master-worker mode.
case $1 in
  haproxy) shift ;;
  -*) ;;
  *) exec "$@" ;;
esac
exec haproxy -W -db "$@"
