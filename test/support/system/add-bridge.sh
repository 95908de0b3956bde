#!/bin/sh
# Usage: add-bridge.sh NAME [OPTION...]
# Creates a bridge that acts as a plain switch. Call it only in a network namespace that the test created.
set -eu
name=$1
shift

# Once br_netfilter is loaded, as it is by Docker, bridged packets pass through iptables. Since Linux 5.3
# each network namespace has its own setting.
filter=/proc/sys/net/bridge/bridge-nf-call-iptables
[ ! -e "$filter" ] || echo 0 >"$filter"

ip link add "$name" type bridge "$@"
ip link set "$name" up
