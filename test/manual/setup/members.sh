# shellcheck shell=bash
# The cluster of docs/guides/members.md, in which web2 has failed. Each host sources this file.
case $(hostname) in
  db1)
    gossipd agent -tag role=db >agent.log &
    ;;
  web1 | web2)
    gossipd agent -retry-join 192.0.2.31 -tag role=web -tag port=8080 >agent.log &
    ;;
esac

if [ "$(hostname)" = web2 ]; then
  gossipd wait -members 3 -agree
  kill -KILL $!
fi
