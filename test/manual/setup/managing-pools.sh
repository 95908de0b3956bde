# shellcheck shell=bash
# The HAProxy guide's cluster for docs/guides/managing-pools.md. Each host sources this file, lb1 first.
case $(hostname) in
  lb1)
    cp "$(gossipd path handlers/lb/haproxy.cfg)" /etc/haproxy/haproxy.cfg
    systemctl start haproxy
    gossipd agent -lb "$(gossipd path handlers/lb/lb.json)" >agent.log &
    ;;
  web1)
    gossipd run -retry-join 192.0.2.11 -tag role=web -check-http 8080/ -log-level warn -- \
      node -e 'http.createServer((req, res) => res.end("hello\n")).listen(8080)' &
    ;;
esac
