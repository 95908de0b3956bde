# shellcheck shell=bash
# The README's haproxy.cfg and a web server, for the load balancer scripts of docs/guides/handlers.md.
# shellcheck source=/dev/null
. <(sed -n "/^cat >haproxy.cfg/,/^EOF/p" "$(gossipd path README.md)")

# Checks that the guide's nginx recipe adds a server, and removes it when it leaves.
serve_through_nginx() {
  gossipd run -node app1 -bind 192.0.2.7:7947 -rpc-addr 127.0.0.1:7376 -retry-join 192.0.2.7:7946 \
    -tag role=web -tag port=8080 -check-http 8080/ -check-fail-open -- \
    node -e 'http.createServer((req, res) => res.end("hello\n")).listen(8080)' 2>app1.log &
  gossipd wait -name app1 -serving
  curl -fsS http://127.0.0.1:8000/
  gossipd leave -rpc-addr 127.0.0.1:7376
  gossipd leave
  grep -x 'server 127.0.0.1:1 down;' /etc/nginx/conf.d/web.servers
}
