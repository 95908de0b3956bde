# shellcheck shell=sh
# Locks against a second deploy, which could remove the containers that this one relies on.

directory_lock=logs/.deploy-pid
lock_host=

# A killed deploy leaves a link to a process that is gone.
lock_directory() {
  mkdir -p logs
  [ -w logs ] || fail "cannot write to $PWD/logs; make this user its owner"
  if owner=$(readlink "$directory_lock") && ! kill -0 "$owner" 2>/dev/null && [ ! -d "/proc/$owner" ]; then
    rm -f "$directory_lock"
  fi
  ln -s $$ "$directory_lock" ||
    fail "cannot create $directory_lock; wait for the other deploy, or delete that file if none is running"
}

unlock_directory() {
  rm -f "$directory_lock"
}

# On several hosts, the lock is a volume on the first balancer host. Creating a volume that exists keeps
# its labels, so they name the deploy that came first.
lock_site() {
  site_lock=$project-deploy-lock
  lock_owner="process $$ on $(uname -n), since $(date -u '+%Y-%m-%d %H:%M:%S UTC')"
  lock_host=${balancer_hosts%% *}
  failure="cannot take the lock on $lock_host"
  on "$lock_host" docker volume create --label "owner=$lock_owner" "$site_lock" >/dev/null
  owner=$(read_lock_owner)
  [ "$owner" = "$lock_owner" ] ||
    abort "another deploy holds the lock ($owner). If it no longer runs, clear the lock with: $(print_unlock_command)"
}

unlock_site() {
  [ -n "$lock_host" ] || return 0
  if is_reachable "$lock_host" && owner=$(read_lock_owner); then
    [ "$owner" = "$lock_owner" ] || return 0
    on "$lock_host" docker volume rm "$site_lock" >/dev/null && return 0
  fi
  warn "cannot release the lock. Clear it with: $(print_unlock_command)"
}

read_lock_owner() {
  on "$lock_host" docker volume inspect --format '{{.Labels.owner}}' "$site_lock"
}

print_unlock_command() {
  echo "DOCKER_HOST=ssh://$lock_host docker volume rm $site_lock"
}
