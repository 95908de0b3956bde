# shellcheck shell=bash disable=SC2154
# Part of ./record. Records, in stored/edge, the maintenance marker,
# paused balancers, adopted lines, a reload fallback, and services.
edge=$run/edge
mkdir "$edge"
edge_cli() { SERF_RPC_ADDR=$net.11:7373 gossipd "$@"; }

cat >"$edge/haproxy.cfg" <<END
global
    stats socket $edge/haproxy.sock mode 600 level admin
defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
frontend site
    bind $net.11:8000
    # gossipd begin routes
    # gossipd end routes
    default_backend app
backend app
    cookie SERVER insert indirect
    # gossipd begin app
    server one $net.12:8080 cookie a weight 3
    server two $net.18:8080 cookie b
    server three $net.19:8080 cookie c
    # gossipd end app
backend hashed
    balance source
    # gossipd begin hashed
    # gossipd end hashed
# gossipd begin services
# gossipd end services
END
cat >"$edge/nginx.conf" <<END
pid $edge/nginx.pid;
error_log $edge/nginx.log;
events {}
http {
    access_log off;
    upstream app {
        # gossipd begin app
        server $net.12:8080 weight=3 max_fails=5;
        server $net.18:8080;
        server $net.19:8080;
        # gossipd end app
    }
    # gossipd begin services
    map \$host \$gossipd_upstream { default ""; }
    # gossipd end services
    server {
        listen $net.11:8001;
        location / { proxy_pass http://app; }
    }
}
END
cat >"$edge/servers" <<END
# gossipd begin app
server one $net.12:8080 weight 3
server two $net.18:8080 weight 1
server three $net.19:8080 weight 1
# gossipd end app
END
app='{"name": "app", "members": "role=app", "port": 8080, "probe": false}'
hashed='{"name": "hashed", "members": "role=app", "port": 8080, "probe": false, "weight_tag": "share"}'
services='"services": {"members": "public=true", "hosts": ["*.example.com"], "port": 8080, "probe": false}'
cat >"$edge/lb.json" <<END
{
  "state_dir": "$edge/lb",
  "balancers": [
    {"config": "$edge/haproxy.cfg", "master_socket": "$edge/master.sock", "pools": [$app, $hashed], $services},
    {"config": "$edge/nginx.conf", "pools": [$app], $services},
    {"config": "$edge/servers", "reload": ["true"], "pools": [$app]}
  ]
}
END

start haproxy -W -S "$edge/master.sock" -f "$edge/haproxy.cfg"
start nginx -c "$edge/nginx.conf" -g 'daemon off;'
agent edge 11 -snapshot "$edge/snapshot" -lb "$edge/lb.json"
edge_agent=${processes[-1]}
for host in 12 13; do
  agent "app$host" "$host" -tag role=app -tag public=true -tag host=shop.example.com \
    -retry-join "$net.11" -retry-interval 1s
done
edge_cli wait -timeout 60s -members 3 -settled -lb-applied
# "balance source" refuses a new weight at run time, so the pool falls back to reloads.
SERF_RPC_ADDR=$net.13:7373 gossipd tags -set share=50
until grep -q 'reload fallback of hashed' "$edge/lb/notes-haproxy.json"; do sleep 0.1; done
edge_cli wait -timeout 60s -lb-applied
edge_cli maint
edge_cli lb pause
kill -KILL "$edge_agent"
rm -f "$edge"/lb/.*.tmp
mkdir "$fixtures/stored/edge"
(cd "$edge" && cp -r haproxy.cfg lb lb.json nginx.conf servers snapshot snapshot.maint "$fixtures/stored/edge")
