# shellcheck shell=sh
# Reads the lists of hosts, and checks that the site and the hosts allow a deploy before anything changes.

# Sets $service, and $hosts to the hosts on which it runs. All lists are empty for a site on one host.
read_inventory() {
  service=web
  hosts=
  web_hosts=$(read_host_list WEB_HOSTS) || exit 1
  if [ -z "$web_hosts" ]; then
    [ "${SERVICE:-}" != balancer ] ||
      fail 'SERVICE=balancer needs WEB_HOSTS in .env; on one host, see "Change the balancer" in the production checklist'
    return 0
  fi
  balancer_hosts=$(read_host_list BALANCER_HOSTS) || exit 1
  [ -n "$balancer_hosts" ] || fail ".env has WEB_HOSTS, so it also needs BALANCER_HOSTS, with the addresses of the balancers' hosts"
  all_hosts=$(echo "$web_hosts $balancer_hosts" | xargs -n 1 | awk '!is_listed[$0]++')
  service=${SERVICE:-web}
  case $service in
    web) hosts=$web_hosts ;;
    balancer) hosts=$balancer_hosts ;;
    *) fail "SERVICE must be web or balancer, not \"$service\"" ;;
  esac
}

# Prints the addresses in a variable, separated by spaces.
read_host_list() (
  octet='(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'
  value=$(read_variable "$1") || fail "cannot read $1"
  addresses=
  for entry in $(echo "$value" | tr , ' '); do
    echo "$entry" | grep -Eqx "($octet\\.){3}$octet" ||
      fail "$1: \"$entry\" is not an IPv4 address. List each host's private address, and put its user, port or name in ~/.ssh/config. If $1 is your application's variable, rename it, because it selects a deploy to several hosts."
    ! contains "$addresses" "$entry" || fail "$1: $entry is listed twice"
    addresses="$addresses $entry"
  done
  echo "${addresses# }"
)

# Prints the gossip addresses of all members but the deployed service's on this host.
list_seeds() (
  seeds=
  for address in $balancer_hosts; do
    [ "balancer-$address" = "$service-$host" ] || seeds="$seeds,$address:7947"
  done
  for address in $web_hosts; do
    [ "web-$address" = "$service-$host" ] || seeds="$seeds,$address:7946"
  done
  echo "${seeds#,}"
)

# Docker would take a minute for each command on a host that does not respond. This machine needs no probe.
is_reachable() {
  [ -z "$1" ] || ssh -o ConnectTimeout=10 "$1" true
}

check_service() {
  has_build "$service" ||
    abort "the $service service has no \"build:\". On several hosts, the image is built here, so use a Dockerfile that starts FROM your image."
  for dependency in $(list_dependencies "$service") $(list_job_steps); do
    [ "$service ${dependency#*:}" = "web service_completed_successfully" ] ||
      abort "$service or one of its jobs depends on the service ${dependency%:*}, which is not deployed to the hosts. Run that separately, give the application its address, and remove it from depends_on."
  done
}

check_hosts() {
  has_balancer=false
  for host in $all_hosts; do
    is_reachable "$host" ||
      abort "cannot reach $host with ssh. If the host is gone, remove it as docs/guides/several-hosts.md describes."
    docker version >/dev/null || abort "cannot use Docker on $host. Install it, and add your SSH user to the group docker."
    check_for_one_host_site
    if contains "$balancer_hosts" "$host"; then check_project_name balancer; fi
    if contains "$web_hosts" "$host"; then check_project_name web; fi
    [ -z "$(list_running_containers balancer)" ] || has_balancer=true
  done
  host=
  [ "$service" = balancer ] || [ "$has_balancer" = true ] ||
    abort "no balancer is running; start them with: SERVICE=balancer ./deploy.sh"
}

# Only the containers of compose.hosts.yaml have the label of a release.
check_for_one_host_site() {
  failure="cannot list the containers on $host"
  for name in web balancer; do
    containers=$(list_containers "$name")
    labelled=$(list_containers "$name" --filter "label=$release_label")
    [ "$containers" = "$labelled" ] ||
      abort "$host runs the one-host site. Stop it first with: DOCKER_HOST=ssh://$host docker compose down web balancer"
  done
}

# Compose names the project after its directory, so another checkout would not find the site's containers.
check_project_name() {
  projects=$(docker ps --format '{{.Label "com.docker.compose.project"}}' \
    --filter "label=$release_label" --filter "label=com.docker.compose.service=$1")
  for name in $(without "$project" "$projects"); do
    abort "$host runs the site's $1 under the project name $name, but this copy is named $project. Add \"name: $name\" to compose.yaml, and do not set COMPOSE_PROJECT_NAME."
  done
}

check_architectures() {
  failure="cannot compare the CPU architectures"
  for address in $hosts; do
    check_architecture "$address" "$service"
  done
  for job in $(list_jobs); do
    ! has_build "$job" || check_architecture "${web_hosts%% *}" "$job"
  done
}

# check_architecture HOST SERVICE
check_architecture() {
  built=$(docker image inspect --format '{{.Architecture}}' "$(read_image_name "$2")")
  needed=$(on "$1" docker version --format '{{.Server.Arch}}')
  [ "$built" = "$needed" ] ||
    abort "the image of $2 is for $built, but $1 has the CPU architecture $needed. Deploy from a machine of that architecture, to hosts that all have it."
}
