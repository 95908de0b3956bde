# shellcheck shell=bash
# The tutorial's servers for docs/guides/managing-pools.md. Each host sources this file.
case $(hostname) in
  web1 | web2)
    gossipd run -retry-join 192.0.2.11 -tag role=web -tag port=8080 -check-http 8080/ -check-fail-open -log-level warn -- \
      node -e 'http.createServer((req, res) => res.end("hello\n")).listen(8080)' &
    ;;
esac
