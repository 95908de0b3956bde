# shellcheck shell=sh
# Builds the images, gives their names back to the previous ones after a failure, and removes unused ones.

# The jobs whose previous image is kept.
jobs_with_kept_image=

# Prints nothing if there is no such image.
read_image_id() {
  docker image inspect --format '{{.Id}}' "$1" 2>/dev/null || :
}

# Prints the name that keeps a service's image during a build.
print_kept_name() {
  echo "$project-$1:kept" | tr '[:upper:]' '[:lower:]'
}

# With the containerd image store, a build drops the image whose name it takes, unless that has a second name.
keep_images() {
  image=$(read_image_name web)
  running_name=$image
  running_image=$(read_image_id "$image")
  # After an interrupted deploy, the oldest container that is not on its way out has the release to keep.
  for id in $(list_running_containers web); do
    is_draining "$id" && continue
    running_name=$(inspect '{{.Config.Image}}' "$id")
    running_image=$(inspect '{{.Image}}' "$id")
  done
  keep_image web "$running_image" || :
  for job in $(list_jobs); do
    if keep_named_image "$job"; then jobs_with_kept_image="$jobs_with_kept_image $job"; fi
  done
}

# No container runs here, but a build can fail with "parent snapshot does not exist" if the layers that it
# shares with the dropped image are collected while it unpacks them.
keep_built_images() {
  for name in "$service" $(list_jobs); do
    keep_named_image "$name" || :
  done
}

keep_named_image() {
  keep_image "$1" "$(read_image_id "$(read_image_name "$1")")"
}

# keep_image SERVICE ID: fails if the image is gone.
keep_image() {
  [ -n "$2" ] && docker tag "$2" "$(print_kept_name "$1")" 2>/dev/null
}

# An image without "build:" is pulled only if its policy asks for that, because it may have been loaded or tagged
# by hand. The pull precedes the jobs, which may use the same image.
build_images() {
  failure="the build failed"
  for name in "$service" $(list_jobs); do
    if has_build "$name"; then
      docker compose build "$name"
    elif [ "$(read_setting "$name" pull_policy)" = always ]; then
      docker compose pull "$name" || abort "the image of $name could not be pulled"
    fi
  done
}

# Keeps "docker compose up" from starting a broken image. A job that has succeeded keeps its new image,
# because the previous one may reject the new state of the database.
restore_images() {
  for job in $jobs_with_kept_image; do
    contains "$finished_jobs" "$job" || docker tag "$(print_kept_name "$job")" "$(read_image_name "$job")"
  done
  if [ "$running_name" != "$image" ]; then
    warn "the web service still names the image $image. Change it back to $running_name before you run \"docker compose up\"."
  elif [ -z "$running_image" ] || [ "$running_image" = "$(read_image_id "$image")" ]; then
    return 0
  elif ! docker tag "$running_image" "$image"; then
    warn "the running release's image is gone, so \"docker compose up\" would start the new one. Deploy a working release first."
  elif ! has_build web; then
    warn "$image is the running release's image again. Pull or load the new one before the next deploy."
  fi
}

# Deploying only a changed setting is legitimate, but the user may expect a newer image from a registry.
report_unchanged_image() {
  if is_rollback || has_build web; then return 0; fi
  [ "$(read_image_id "$image")" = "$running_image" ] || return 0
  echo "The image $image is unchanged, so only the settings can be new."
  [ "$(read_setting web pull_policy)" = always ] ||
    echo 'To fetch a newer image of that name from its registry, give the web service "pull_policy: always".'
}

# Removes this project's images that have neither a name nor a container.
prune_images() {
  docker image prune --force --filter "label=com.docker.compose.project=$project" >/dev/null
}
