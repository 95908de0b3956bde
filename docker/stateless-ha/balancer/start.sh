#!/bin/sh
# Container entry point. Starts keepalived in the background and HAProxy under `gossipd run`.
#
# Environment (all required):
#   OWN      IP address of this load balancer.
#   PEER     IP address of the other load balancer.
#   VIRTUAL  Virtual IP address, with prefix length.
set -eu
: "${OWN:?}" "${PEER:?}" "${VIRTUAL:?}"
sed -e "s|@OWN@|$OWN|g" -e "s|@PEER@|$PEER|g" -e "s|@VIRTUAL@|$VIRTUAL|g" \
  /etc/gossipd/keepalived.conf >/run/keepalived.conf
echo 0 >/run/gossipd/address

# Restart keepalived if it exits: a crash leaves the virtual IP assigned, and the new process takes
# it over. Stale PID files, such as those in a restarted container, would prevent it from starting.
(
  while :; do
    rm -f /run/keepalived.pid /run/vrrp.pid
    keepalived --dont-fork --log-console --vrrp --use-file /run/keepalived.conf || :
    sleep 1
  done
) &

exec gossipd run -lb /etc/gossipd/lb.json -tag role=balancer -restart always -stop-signal USR1 -- \
  haproxy -W -db -S /run/haproxy/master.sock,mode,600 -f /etc/haproxy/haproxy.cfg
