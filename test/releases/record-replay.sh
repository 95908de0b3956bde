# shellcheck shell=bash disable=SC2154
# Part of ./record. Records, in stored/replay, a snapshot whose event clock was moved back.
# The agent stops during the first of three user events, and defers the other two to its next start.
replay=$run/replay
mkdir "$replay"

agent sender 31
agent receiver 32 -snapshot "$replay/snapshot" -retry-join "$net.31" -retry-interval 1s \
  -event-handler "user=touch $run/handling; sleep 10"
receiver=${processes[-1]}
SERF_RPC_ADDR=$net.32:7373 gossipd wait -timeout 30s -members 2 -settled
for name in first second third; do SERF_RPC_ADDR=$net.31:7373 gossipd event -coalesce=false "$name"; done
until [[ -e $run/handling ]] && grep -qx 'event-clock: 3' "$replay/snapshot"; do sleep 0.1; done
kill -TERM "$receiver"
wait "$receiver"
mkdir "$fixtures/stored/replay"
cp "$replay/snapshot" "$fixtures/stored/replay"
