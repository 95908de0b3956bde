# shellcheck shell=bash
# The tutorial's servers for docs/guides/rolling-deploys.md. Each host sources this file.
# web1 runs its application under `gossipd run`, and web2 beside a separate agent.

application='http.createServer((req, res) => {
  if (req.url === "/stream") setInterval(() => res.write(os.hostname() + "\n"), 500);
  else res.end("hello\n");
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

# Opens event streams through the proxy until one of them reaches web1.
open_stream() {
  until grep -qs web1 stream-*; do
    stream=stream-$RANDOM
    curl -sN http://127.0.0.1:8000/stream >"$stream" &
    until [ -s "$stream" ]; do sleep 0.2; done
  done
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
