#!/bin/sh
# Usage: compile.sh
#
# Generates the V8 code cache that start.cjs loads, by running the most common commands with the
# gossipd on the PATH. Each command adds to the cache written by the previous ones.
set -eu
# The network depends on the process ID, so that concurrent builds do not share addresses.
network=127.$((1 + $$ / 256 % 254)).$(($$ % 256))
export GOSSIPD_RPC_ADDR="$network.1:17373"
run_and_cache() { KEEP_GOSSIPD_CODE=1 gossipd "$@" > /dev/null; }

gossipd agent -node seed -bind "$network.1:17946" > /dev/null &
trap 'kill "$!"; wait' EXIT
gossipd wait -members 1 -timeout 60s > /dev/null
GOSSIPD_RPC_ADDR=$network.2:17373 run_and_cache run -node member -bind "$network.2:17946" -retry-join "$network.1:17946" \
  -log-level err -- env -u KEEP_GOSSIPD_CODE gossipd wait -members 2 -timeout 60s
run_and_cache members
run_and_cache members -format json -tag role=web -status alive
