# shellcheck shell=sh
# Finds out which hosts serve, so that a deploy never stops the last one. "gossipd wait" also fails if the agent or
# the host does not respond, so only its success proves anything.

wait_timeout_status=2

# wait_on_host SERVICE TIMEOUT CONDITION...: runs "gossipd wait" in the host's container of that service.
wait_on_host() (
  container=$(list_running_containers "$1" | head -n 1)
  if [ -z "$container" ]; then
    echo "no $1 container is running"
    exit 1
  fi
  timeout=$2
  shift 2
  docker exec "$container" gossipd wait -timeout "$timeout" "$@"
)

# is_server_serving TIMEOUT
is_server_serving() {
  wait_on_host web "$1" -name "web-$host" -serving
}

# Decides what a balancer must see: all servers that serve now or, if none does, any that is ready.
choose_expected_servers() {
  serving=
  ready=
  for address in $web_hosts; do
    failure="cannot find out whether the server on $address is ready"
    running=$(on "$address" list_running_containers web)
    [ -n "$running" ] || continue
    if on "$address" is_server_serving 5s >/dev/null; then
      serving="$serving web-$address"
    elif on "$address" wait_on_host web 2s -name "web-$address" -tag state=ready >/dev/null; then
      ready="$ready web-$address"
    else
      [ $? = "$wait_timeout_status" ] || exit 1
    fi
  done
  expected_servers=${serving:-$ready}
  expected_count=1
  [ -z "$serving" ] || expected_count=$(count_words "$serving")
}

# is_balancer_serving TIMEOUT: a new site has no servers yet, so its balancers only have to run.
is_balancer_serving() {
  if [ -n "$expected_servers" ]; then
    wait_on_host balancer "$1" -members "$expected_count" -name "$(print_pattern "$expected_servers")" -serving
  else
    wait_on_host balancer "$1" -name "balancer-$host" -tag state=ready
  fi
}

# is_serving TIMEOUT: checks the deployed service's container on the host.
is_serving() {
  case $service in
    web) is_server_serving "$1" ;;
    balancer) is_balancer_serving "$1" ;;
  esac
}

# A server that fails its checks counts as out, even if it gets requests because all others fail too.
is_server_out() {
  wait_on_host web 2s -name "web-$host" -tag 'state=starting|draining|maint' ||
    wait_on_host web 5s -name "web-$host" -serving -members 0 -exactly
}

# Aborts unless the site can do without the host's container. It has to if there is only one balancer.
require_spare() {
  other_hosts=$(without "$host" "$hosts")
  [ "$service" = web ] || [ -n "$other_hosts" ] || return 0
  failure="cannot list the containers on $host"
  running=$(list_running_containers "$service")
  [ -n "$running" ] || return 0
  reasons=
  for address in $other_hosts; do
    reason=$(on "$address" is_serving 5s 2>&1) && return 0
    reasons="$reasons
$address: ${reason#Timed out*: }"
  done
  if [ "$service" = web ] && is_server_out >/dev/null 2>&1; then return 0; fi
  abort "$host was left alone, because it may be serving and no other $service host is known to.$reasons
Add a host, or repair the member at fault. To replace a container that is at fault, or to accept an outage, first remove it: DOCKER_HOST=ssh://ADDRESS docker compose down SERVICE"
}
