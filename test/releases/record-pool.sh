# shellcheck shell=bash disable=SC2154
# Part of ./record. Records, in stored/pool, the state directory of a handler pool.
pool=$run/pool
mkdir "$pool"
pool_cli() { SERF_RPC_ADDR=$net.21:7373 gossipd "$@"; }

agent pool 21 -snapshot "$pool/snapshot" -handler-pool role=api \
  -event-handler 'member-join,member-leave=cat >/dev/null'
pool_agent=${processes[-1]}
for host in 22 23 24; do
  start node -e 'http.createServer((_, response) => response.end()).listen(8080, process.argv[1])' "$net.$host"
  agent "api$host" "$host" -tag role=api -tag port=8080 -tag zone=a -retry-join "$net.21" -retry-interval 1s
done
pool_cli wait -timeout 60s -members 4 -settled -lb-applied
pool_cli lb override api23 drain
pool_cli wait -timeout 60s -lb-applied
until grep -q overridden "$pool/snapshot.pool/status.json"; do sleep 0.1; done
kill -KILL "$pool_agent"
rm -f "$pool"/snapshot.pool/.*.tmp
cp -r "$pool" "$fixtures/stored/pool"
