# shellcheck shell=bash
# The tutorial's servers for docs/guides/rolling-deploys.md. Each host sources this file.
# web1 runs its application under `gossipd run`, and web2 beside a separate agent.

application='http.createServer((req, res) => {
  if (req.url === "/stream") setInterval(() => res.write(os.hostname() + "\n"), 500);
  else res.end(os.hostname() + "\n");
}).listen(8080)'
agent_flags=(-retry-join 192.0.2.11 -tag role=web -tag port=8080)
launcher=()

# Stands in for `systemctl restart app`.
systemctl() {
  if [ -n "$application_pid" ]; then
    kill "$application_pid"
    wait "$application_pid" || true
  fi
  "${launcher[@]}" node -e "$application" &
  application_pid=$!
}

# Checks that an event stream holds web1's drain until its deadline.
drain_open_stream() {
  until grep -qs web1 stream-*; do
    stream=stream-$RANDOM
    curl -sN http://127.0.0.1:8000/stream >"$stream" &
    stream_pids+=($!)
    until [ -s "$stream" ]; do sleep 0.2; done
  done
  gossipd drain -timeout 5s web1 >drain.log 2>&1 || true
  grep 'Timed out after 5s waiting for handlers on lb1' drain.log
  kill "${stream_pids[@]}"
  gossipd ready web1
}

# Makes the two changes that a canary release needs on lb1.
use_weights() {
  # shellcheck source=/dev/null
  . <(sed -n '/^cat >update-weights.sh/,/^chmod /p' "$(gossipd path docs/guides/handlers.md)")
  sed -i 's/balance leastconn/balance roundrobin/' haproxy.cfg
  gossipd leave
  gossipd agent -retry-join 192.0.2.21 -handler-pool role=web -event-handler state+json=./update-weights.sh >>agent.log &
  gossipd wait -members 2 -serving
}

# Checks that web2 gets 5 of every 105 requests, give or take one for the position in the round.
check_canary() {
  grep -x '  server web2 192.0.2.22:8080 weight 5' web.cfg
  local count
  count=$(curl -fsS 'http://127.0.0.1:8000/?[1-210]' | grep -c web2)
  test "$count" -ge 9
  test "$count" -le 11
}

case $(hostname) in
  web1)
    launcher=(gossipd run "${agent_flags[@]}" -check-http 8080/ -check-fail-open -log-level warn --)
    systemctl start app
    ;;
  web2)
    systemctl start app
    gossipd agent "${agent_flags[@]}" >agent.log &
    gossipd wait -members 3
    gossipd wait -members 2 -tag role=web -lb-applied
    gossipd wait -name web1 -tag state=ready -lb-applied
    ;;
esac
