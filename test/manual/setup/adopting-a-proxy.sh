# shellcheck shell=bash
# The proxy and servers that docs/guides/adopting-a-proxy.md starts from. Each host sources this file.

check_sticky_clients() {
  [ "$(curl -fsS -b SERVER=a1 http://127.0.0.1/)" = web1 ]
  [ "$(curl -fsS -b SERVER=a2 http://127.0.0.1/)" = web2 ]
}

if [ "$(hostname)" = lb1 ]; then
  cat >/etc/haproxy/haproxy.cfg <<'EOF'
global
    stats socket /run/haproxy/admin.sock mode 600 level admin

defaults
    mode http
    timeout connect 1s
    timeout client 30s
    timeout server 30s

frontend users
    bind :80
    default_backend web

backend web
    cookie SERVER insert indirect
    # gossipd begin web
    server app1 192.0.2.21:8080 check cookie a1 weight 3
    server app2 192.0.2.22:8080 check cookie a2
    # gossipd end web
EOF
  systemctl start haproxy
else
  node -e 'http.createServer((req, res) => res.end(os.hostname() + "\n")).listen(8080)' &
  until curl -fs http://127.0.0.1:8080/; do sleep 0.2; done
fi
