# shellcheck shell=bash
# The tutorial's servers for docs/guides/managing-pools.md. Each host sources this file.
case $(hostname) in
  web1 | web2)
    gossipd run -retry-join 192.0.2.11 -tag role=web -tag port=8080 -check-http 8080/ -check-fail-open -log-level warn -- \
      node -e 'http.createServer((req, res) => res.end("hello\n")).listen(8080)' &
    ;;
esac

# Runs the commands of the guide's table on lb1, once web3 has been added.
run_pool_commands() {
  grep -x '  server web3 192.0.2.23:8080' web.cfg
  gossipd wait -members 3 -serving
  gossipd lb status
  gossipd lb status -all

  gossipd maint web2
  test -z "$(grep web2 web.cfg)"
  gossipd ready web2

  gossipd lb override -for 10m web1 out
  while grep -q web1 web.cfg; do sleep 0.1; done
  gossipd lb override web1 none
  gossipd wait -members 3 -serving

  gossipd lb pause
  gossipd lb resume
  gossipd lb accept
  gossipd lb forgive web1
}
