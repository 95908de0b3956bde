# shellcheck shell=bash
# The HAProxy guide's balancer for docs/guides/managing-pools.md. Each host sources this file.
if [ "$(hostname)" = lb1 ]; then
  cp "$(gossipd path handlers/lb/haproxy.cfg)" /etc/haproxy/haproxy.cfg
  systemctl start haproxy
  gossipd agent -lb "$(gossipd path handlers/lb/lb.json)" >agent.log &
fi
