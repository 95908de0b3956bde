#!/bin/sh
# Replaces the web containers without losing a request: builds web/, starts new containers beside the old
# ones, waits until they serve, and then stops the old ones. The log of each removed container is kept in logs/.
#
# Usage: [START_TIMEOUT=SECONDS] ./deploy.sh
#
# START_TIMEOUT is how long the new containers may take to serve (default 60). Changes in balancer/ are not deployed.
# A lock prevents two deploys from this directory. If the site has several copies, deploy from one at a time.
# Exit status: 0 if all is well, 1 if nothing was deployed, 2 if the release was deployed but a stop was
# unclean or could not be checked, or the release has crashed since.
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
  docker rm "$1" >/dev/null || result=2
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
      echo "Unclean stop: a balancer did not confirm the drain. See the warnings in the log."
      echo '  Running "gossipd members" or "gossipd wait -members" in the balancer during a drain also causes this, without harm.' ;;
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
roll_back() {
  [ -z "$running_image" ] || docker tag "$running_image" "$image"
  echo "Rolling back" >&2
  [ "$phase" = building ] || new=${new:-$(list_new_containers)}
  stop_containers "$new"
  for id in $new; do
    remove_container "$id"
    echo "Removed the new container $id. Log: $log" >&2
  done
  # The end of the last log, without the agent's routine lines, usually shows the cause.
  [ -z "$new" ] || awk '/application/ || !/\[INFO\]|"level":"info"|^==>/' "$log" | tail -n 25 >&2
  echo "deploy.sh: nothing was deployed: $failure" >&2
}

# Runs at every exit, also after an error or a signal. The phase decides the exit status.
finish() {
  set +e
  trap '' INT TERM HUP PIPE
  case $phase in
    preparing) result=1 ;;
    building | starting) roll_back; result=1 ;;
    stopping) echo "deploy.sh: the release is deployed; the next deploy reports on the remaining old containers" >&2; result=2 ;;
  esac
  rm -f "$lock"
  exit "$result"
}

[ $# = 0 ] || fail "expected no arguments (usage: [START_TIMEOUT=SECONDS] ./deploy.sh)"
timeout=${START_TIMEOUT:-60}
case ${timeout%s} in '' | 0* | *[!0-9]*) fail "START_TIMEOUT must be a number of seconds, not \"$timeout\"" ;; esac

# Two deploys would remove each other's containers. A killed one leaves a link to a process that is gone.
lock=logs/.deploy-pid
mkdir -p logs
[ -w logs ] || fail "cannot write to $PWD/logs; make this user its owner"
if owner=$(readlink "$lock") && ! kill -0 "$owner" 2>/dev/null && [ ! -d "/proc/$owner" ]; then rm -f "$lock"; fi
ln -s $$ "$lock" || fail "cannot create $lock; wait for the other deploy, or delete that file if none is running"
phase=preparing result=0 new=
trap finish EXIT
trap 'failure=interrupted; exit 1' INT TERM HUP PIPE

config=$(docker compose config)
project=$(printf '%s\n' "$config" | sed -n 's/^name: //p' | tr -d '"')
web_config=$(printf '%s\n' "$config" | awk '/^ ? ?[^ ]/ { is_web = /^  web:/ } is_web')
replicas=$(printf '%s\n' "$web_config" | sed -n 's/^    scale: //p; s/^      replicas: //p' | tail -n 1)
[ "${replicas:-0}" -gt 0 ] || fail "compose.yaml: set the web service's scale to at least 1"
image=$(printf '%s\n' "$web_config" | sed -n 's/^    image: //p')
image=${image:-$project-web}
docker compose exec -T balancer true || fail "the balancer is not running; start it with: docker compose up -d balancer"

# After an interrupted deploy, the oldest container that is not on its way out has the release to keep.
running_image=$(docker image inspect --format '{{.Id}}' "$image" 2>/dev/null) || running_image=
for id in $(list_containers --filter status=running); do
  is_draining "$id" || running_image=$(inspect '{{.Image}}' "$id")
done

# Compose would start stopped containers again, with their old image.
retire_containers "$(list_containers --filter status=exited --filter status=created --filter status=dead)"

phase=building failure="the build failed"
docker compose build web

old=$(list_containers)
phase=starting failure="the new containers could not be started"
docker compose up -d --no-deps --no-recreate --scale "web=$(($(echo "$old" | wc -w) + replicas))" web
new=$(list_new_containers)

echo "Waiting up to ${timeout%s} s for the new containers to serve"
names=$(echo "$new" | paste -s -d '|' -)
deadline=$(($(date +%s) + ${timeout%s}))
while :; do
  progress=$(docker compose exec -T balancer gossipd wait -members "$replicas" -name "$names" -serving -timeout 3s 2>&1) &&
    is_serving=true || is_serving=false
  failure="a new container crashed"
  ! has_new_container_crashed || exit 1
  [ "$is_serving" = false ] || break
  failure="the new containers did not serve within ${timeout%s} s: ${progress#Timed out*: }
Check the ports and the path in web/Dockerfile, and that the application listens on all interfaces. For a slow start, raise START_TIMEOUT."
  [ "$(date +%s)" -lt "$deadline" ] || exit 1
done

phase=stopping
echo "Draining and stopping the old containers"
stop_containers "$old"
retire_containers "$old"

if has_new_container_crashed; then
  echo 'The release is deployed, but has crashed since. Read "docker compose logs web", and deploy a fix or the previous source.' >&2
  result=2
elif [ "$result" = 0 ]; then
  echo "Deployed."
else
  echo "Deployed, but not every stop was clean. If you change a setting, deploy again: running containers keep theirs." >&2
fi
phase=finished
