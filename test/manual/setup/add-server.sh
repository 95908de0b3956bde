# shellcheck shell=bash
# A server for the balancers of docs/guides/haproxy.md and nginx.md. Each host sources this file.
if [ "$(hostname)" = web1 ]; then
  gossipd run -retry-join 192.0.2.11 -tag role=web -check-http 8080/ -check-fail-open -log-level warn -- \
    node -e 'http.createServer((req, res) => res.end("hello\n")).listen(8080)' &
fi
