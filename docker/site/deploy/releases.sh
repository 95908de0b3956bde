# shellcheck shell=sh
# Names a release, copies its image to the hosts, and lists which release each host has.

release_label=gossipd.release
release=

# Runs Compose with compose.hosts.yaml on top of the site's settings.
# compose_for_host ADDRESS SEEDS ARGUMENT...
compose_for_host() (
  export HOST_ADDRESS="$1"
  export SEEDS="$2"
  export RELEASE="$release"
  export RELEASE_IMAGE="$release_image"
  REQUEST_TIMEOUT=$(read_nested_setting web GOSSIPD_DRAIN_TIMEOUT)
  GRACE_PERIOD=$(read_setting web stop_grace_period)
  export REQUEST_TIMEOUT GRACE_PERIOD
  shift 2
  printf '%s\n' "$config" | docker compose --project-name "$project" --file - --file compose.hosts.yaml "$@"
)

# The name covers the image and the settings, but not the inventory, so adding a host replaces no container.
# It uses the image's content, because its ID can differ between Docker's image stores and between cached builds.
name_release() {
  failure="cannot name the release"
  built_image=$(docker image inspect --format '{{.Id}}' "$(read_image_name "$service")")
  content=$(docker image inspect --format '{{json .RootFS}} {{json .Config}}' "$built_image")
  release_image=$project-$service:content-$(printf '%s\n' "$content" | print_digest)
  settings=$(compose_for_host 0.0.0.0 none config "$service")
  release=$(printf '%s\n' "$settings" | awk '/^[^ ]/ { is_extension = /^x-/ } !is_extension && !/^      context:/' | print_digest)
  echo "Release $release of $service, which is the image $release_image with the current settings"
}

print_digest() {
  if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi | cut -c 1-12
}

copy_release() {
  [ -n "$(read_image_id "$release_image")" ] || copy_image "$built_image" "$release_image"
}

# copy_image ID NAME: copies an image from this machine to the host, where it gets that name.
copy_image() {
  echo "$host: copying the image $2"
  failure="cannot copy the image to $host"
  loaded=$(on '' docker save "$1" | docker load --quiet)
  docker tag "$(echo "$loaded" | sed -n 's/^Loaded image[^:]*: //p' | head -n 1)" "$2"
}

# The host pulls a job's image by itself, unless it was built here, for this job or for another service.
copy_job_images() {
  for job in $(list_jobs); do
    name=$(read_image_name "$job")
    builder=$(on '' docker image inspect --format '{{index .Config.Labels "com.docker.compose.project"}}' "$name" 2>/dev/null) || :
    if has_build "$job" || [ "$builder" = "$project" ]; then
      copy_image "$(on '' read_image_id "$name")" "$name"
    fi
  done
}

# Removes the host's images of the deployed service, except for those that a container uses.
remove_unused_images() (
  used=$(list_containers "$service" --format '{{.Image}}') || exit 1
  for name in $(docker images --format '{{.Repository}}:{{.Tag}}' "$project-$service:content-*"); do
    contains "$used" "$name" || docker rmi "$name" >/dev/null
  done
  prune_images
)

# Prints the release of the host's running container.
read_running_release() {
  list_containers "$service" --filter status=running --format "{{.Label \"$release_label\"}}"
}

list_releases() (
  echo "Releases of $service:"
  for host in $hosts; do
    if ! is_reachable "$host" 2>/dev/null || ! running=$(read_running_release); then
      echo "  $host: unknown"
    elif [ "$running" = "$release" ]; then
      echo "  $host: $running (new)"
    else
      echo "  $host: ${running:-none is running}"
    fi
  done
)
