# shellcheck shell=sh
# Asks the agents in the site's containers about members, and prunes those that will not return.

# Prints the member name of a container of the deployed service.
print_member_name() {
  if [ -n "$host" ]; then
    echo "$service-$host"
  else
    echo "$1"
  fi
}

is_draining() {
  docker exec "$1" gossipd members -name "$(print_member_name "$1")" -tag 'state=draining|maint' 2>/dev/null | grep -q .
}

# Runs a gossipd command in the first container of the host in which it succeeds. The servers come first,
# because listing the members on a balancer during a drain leaves that drain unconfirmed.
ask_any_agent() (
  for id in $(list_running_containers web) $(list_running_containers balancer); do
    docker exec "$id" gossipd "$@" 2>/dev/null && exit 0
  done
  exit 1
)

# Runs a gossipd command in an agent on any host of the inventory.
ask_any_host() (
  for host in $all_hosts; do
    is_reachable "$host" && ask_any_agent "$@" && exit 0
  done
  exit 1
)

# On one host, the name of a removed container never returns. Unless its agent has left by itself, the member
# would stay failed, and keep the alert GossipdMemberFailed firing for a day.
prune_removed_members() {
  [ -n "$removed_containers" ] || return 0
  departed=$(ask_any_agent members -status left | cut -d ' ' -f 1)
  for id in $removed_containers; do
    contains "$departed" "$id" || prune_member ask_any_agent "$id"
  done
}

# prune_member ASK_FUNCTION NAME
prune_member() {
  "$1" force-leave -prune "$2" || warn "no agent could prune the member $2. If it is still listed, run: gossipd force-leave -prune $2"
}
