#!/bin/sh
# Replaces the web containers without losing a request: builds web/, starts new containers beside the old
# ones, waits until they serve, and then stops the old ones. The log of each removed container is kept in logs/.
#
# Usage: [START_TIMEOUT=SECONDS] ./deploy.sh
#
# START_TIMEOUT is how long the new containers may take to serve (default 60). Run one deploy at a time.
# Exit status: 0 if all is well, 1 if nothing was deployed, 2 if the release was deployed but a stop was
# unclean or could not be checked.
set -eu
cd "$(dirname "$0")"
exec </dev/null

fail() {
  echo "deploy.sh: $*" >&2
  exit 1
}

inspect() { docker inspect --format "$1" "$2"; }

# Lists the web containers, newest first, without those of "docker compose run".
list_containers() {
  docker ps --all --quiet --filter "label=com.docker.compose.project=$project" "$@" \
    --filter label=com.docker.compose.service=web --filter label=com.docker.compose.oneoff=False
}

list_new_containers() { list_containers | grep -vxF "${old:-none}" || :; }

is_draining() {
  docker exec "$1" gossipd members -name "$1" -tag 'state=draining|maint' 2>/dev/null | grep -q "^$1"
}

# Stops the containers in $1 together. One that is draining may have been sent SIGTERM already, and a second signal
# would kill its application. "gossipd leave" joins a stop that is in progress, or else starts one.
stop_containers() {
  for id in $1; do
    if is_draining "$id"; then
      docker update --restart no "$id"
      docker exec "$id" gossipd leave 2>&1 || :
      docker wait "$id"
    else
      docker stop "$id"
    fi >/dev/null &
  done
  wait
}

remove_container() {
  log=logs/$(date +%Y%m%d-%H%M%S)-$1.log
  docker logs "$1" >"$log" 2>&1 || echo "deploy.sh: cannot save the log of $1 in $log" >&2
  docker rm "$1" >/dev/null
}

# Prints how a container stopped, and fails unless that was clean. The agent's report is a line of its log,
# as text or JSON, whose fields are stable (see "The stop report" in docs/guides/containers.md).
report_stop() {
  output=$(docker logs --since "$(inspect '{{.State.StartedAt}}' "$1")" "$1" 2>&1) && has_log=true || has_log=false
  report=$(printf '%s\n' "$output" | tr -d '"' | tr ':,' '= ' |
    sed -n 's/.* \(clean=[a-z]* drain=[a-z-]* application=[a-z-]*\) .*/\1/p' | tail -n 1)
  status=$(inspect '{{if .State.Running}}none{{else}}{{.State.ExitCode}}{{end}}' "$1")
  printf '%s: exit status %s%s\n  ' "$1" "$status" "${report:+, ${report#* }}"
  case "$status $(inspect '{{.State.OOMKilled}}' "$1") $report" in
    '137 true ' | '137 true '*application=exited) echo "Unclean stop: it ran out of memory. Raise mem_limit." ;;
    '137 false ' | '137 false clean=true'*)
      echo "Unclean stop: Docker killed it before the agent had finished. Raise stop_grace_period." ;;
    *application=bypassed)
      echo "Unclean stop: the main process did not pass the stop signal on. Start the server directly, not through npm or a shell." ;;
    *application=aborted) echo "Unclean stop: a second stop signal killed the application." ;;
    *application=not-running) echo "Unclean stop: the application had exited before it was asked to. See its log." ;;
    *drain=timed-out*)
      echo "Unclean stop: requests were still open after the drain. Raise GOSSIPD_DRAIN_TIMEOUT."
      echo "  A WebSocket or another endless stream looks the same, and causes this warning on every deploy." ;;
    *drain=unconfirmed* | *drain=no-balancer*)
      echo "Unclean stop: a balancer did not confirm the drain. See the warnings in the log." ;;
    *application=killed) echo "Unclean stop: the application was killed during its shutdown. Raise GOSSIPD_STOP_TIMEOUT." ;;
    *clean=true*) echo "Clean stop." && return ;;
    *clean=false*) echo "Unclean stop: the application failed during its shutdown. See its log." ;;
    *)
      if [ "$has_log" = true ] && { [ "$status" = 0 ] || [ "$status" = 143 ]; } && logs_only_warnings "$1"; then
        echo "No problem was logged. At this log level, only an unclean stop is reported." && return
      fi
      echo "The stop could not be checked, because the log has no report. Did it crash, or is its log disabled?" ;;
  esac
  return 1
}

logs_only_warnings() { inspect '{{json .Config.Env}}' "$1" | grep -qi '"GOSSIPD_LOG_LEVEL=warn"'; }

# Reports on the stopped containers in $1, and removes them.
retire_containers() {
  for id in $1; do
    report_stop "$id" || result=2
    remove_container "$id"
    echo "  Log: $log"
  done
}

has_new_container_crashed() {
  for id in $new; do
    [ "$(inspect '{{.State.Status}} {{.RestartCount}}' "$id")" = 'running 0' ] || return 0
  done
  return 1
}

# Points the image's name at the running release again, so that "docker compose up" does not start the new one.
# shellcheck disable=SC2317 # called by a trap
roll_back() {
  set +e
  trap '' INT TERM HUP PIPE
  [ -z "$running_image" ] || docker tag "$running_image" "$image"
  new=$(list_new_containers)
  stop_containers "$new"
  for id in $new; do
    remove_container "$id"
    echo "Removed the new container $id. Log: $log" >&2
  done
  # The end of the last log, without the agent's routine lines, usually shows the cause.
  [ -z "$new" ] || awk '/reason/ || !/\[INFO\]|"level":"info"|^==>/' "$log" | tail -n 25 >&2
  fail "nothing was deployed: $failure"
}

trap 'exit 1' EXIT INT TERM HUP
[ $# = 0 ] || fail "expected no arguments (usage: [START_TIMEOUT=SECONDS] ./deploy.sh)"
timeout=${START_TIMEOUT:-60}
case ${timeout%s} in '' | 0* | *[!0-9]*) fail "START_TIMEOUT must be a number of seconds, not \"$timeout\"" ;; esac
config=$(docker compose config)
project=$(printf '%s\n' "$config" | sed -n 's/^name: //p' | tr -d '"')
web_config=$(printf '%s\n' "$config" | awk '/^ ? ?[^ ]/ { is_web = /^  web:/ } is_web')
replicas=$(printf '%s\n' "$web_config" | awk '/^    scale:|^      replicas:/ { count = $2 } END { print count ? count : 1 }')
image=$(printf '%s\n' "$web_config" | sed -n 's/^    image: //p')
image=${image:-$project-web}
docker compose exec -T balancer gossipd members >/dev/null ||
  fail "the balancer is not running; start the site with: docker compose up -d --build"
mkdir -p logs
result=0

# After an interrupted deploy, the oldest container that is not on its way out has the release to keep.
running_image=$(docker image inspect --format '{{.Id}}' "$image" 2>/dev/null) || running_image=
for id in $(list_containers --filter status=running); do
  is_draining "$id" || running_image=$(inspect '{{.Image}}' "$id")
done

# Compose would start stopped containers again, with their old image.
retire_containers "$(list_containers --filter status=exited --filter status=created --filter status=dead)"

old=$(list_containers)
trap roll_back EXIT
trap 'failure=interrupted; exit 1' INT TERM HUP
failure="the build failed"
docker compose build web
failure="the new containers could not be started"
docker compose up -d --no-deps --no-recreate --scale "web=$(($(echo "$old" | wc -w) + replicas))" web
new=$(list_new_containers)

echo "Waiting for the new containers to serve"
names=$(echo "$new" | paste -s -d '|' -)
deadline=$(($(date +%s) + ${timeout%s}))
while :; do
  progress=$(docker compose exec -T balancer gossipd wait -members "$replicas" -name "$names" -serving -timeout 3s 2>&1) &&
    is_serving=true || is_serving=false
  failure="a new container crashed"
  ! has_new_container_crashed || exit 1
  [ "$is_serving" = false ] || break
  failure="the new containers did not serve within ${timeout%s} s (START_TIMEOUT): $progress"
  [ "$(date +%s)" -lt "$deadline" ] || exit 1
done

trap 'echo "deploy.sh: the new release is deployed; the next deploy reports on the remaining old containers" >&2; exit 2' EXIT
echo "Draining and stopping the old containers"
stop_containers "$old"
retire_containers "$old"
trap - EXIT

if has_new_container_crashed; then
  echo "The new release is deployed, but has crashed since. See: docker compose logs web" >&2
  exit 2
fi
if [ "$result" = 0 ]; then
  echo "Deployed."
else
  echo "Deployed, but not every stop was clean. A change applies to the containers that the next deploy starts." >&2
fi
exit "$result"
