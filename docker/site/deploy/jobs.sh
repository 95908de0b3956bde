# shellcheck shell=sh
# Runs the jobs that web waits for, such as a migration. A job is a dependency with the condition
# service_completed_successfully.

finished_jobs=
# The container of the job that is running.
job_container=

# Prints SERVICE:CONDITION for web's jobs and for everything that they need, each after its own dependencies.
list_job_steps() (
  if [ "$service" != web ] || is_rollback; then exit 0; fi
  for dependency in $(list_dependencies web); do
    [ "${dependency#*:}" != service_completed_successfully ] || list_with_dependencies "$dependency"
  done | awk '!is_listed[$0]++'
)

# Compose has already rejected any cycle.
list_with_dependencies() (
  for dependency in $(list_dependencies "${1%:*}"); do
    list_with_dependencies "$dependency"
  done
  echo "$1"
)

list_jobs() {
  list_job_steps | sed -n 's/:service_completed_successfully$//p'
}

# A service that a job needs is started, but never recreated, because the running release uses it too.
run_jobs() {
  for step in $(list_job_steps); do
    name=${step%:*}
    failure="$name, which a job needs, did not start or is not healthy"
    case ${step#*:} in
      service_completed_successfully) run_job "$name" ;;
      service_healthy) docker compose up --detach --no-deps --no-recreate --wait "$name" ;;
      *) docker compose up --detach --no-deps --no-recreate "$name" ;;
    esac
  done
}

run_job() {
  echo "${host:+$host: }Running the job $1"
  failure="the job $1 could not be started"
  container=$project-$1-deploy
  # Docker refuses to remove a job that a killed deploy has left running.
  if docker container inspect "$container" >/dev/null 2>&1 && ! docker rm --volumes "$container" >/dev/null; then
    abort "the job $1 of an earlier deploy is still running. Wait for the container $container, or stop it."
  fi
  job_container=$container
  docker compose ${host:+--progress=quiet} run --detach --no-deps -T --name "$container" "$1" >/dev/null
  # The shell handles a signal during "wait", but not during a command in the foreground.
  follow_job "$container" &
  wait $! || abort "the result of the job $1 is unknown"
  status=$(inspect '{{.State.ExitCode}}' "$container")
  [ "$status" = 0 ] || abort "the job $1 failed with exit status $status"
  finished_jobs="$finished_jobs $1"
  remove_job
}

# The job's log may be disabled.
follow_job() {
  docker logs --follow "$1" || :
  docker wait "$1" >/dev/null
}

# Stops the job if it is still running, because it could hold locks in the database.
remove_job() {
  [ -n "$job_container" ] || return 0
  if is_reachable "$host" && docker stop "$job_container" >/dev/null; then
    docker rm --volumes "$job_container" >/dev/null
  else
    warn "cannot stop the job's container $job_container${host:+ on $host}; it may still be running"
  fi
  job_container=
}
