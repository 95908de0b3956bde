# shellcheck shell=sh
# The steps of "deploy.sh rollback RELEASE" that take the place of the build.

# Sets $release_image, and the host and the ID of an image that has it. Lists the kept releases if there is none.
find_requested_release() {
  failure="cannot list the kept releases"
  kept_images=$(on_each_host list_kept_images)
  [ -n "$kept_images" ] || abort "no release of $service is kept. Deploy a fix or the earlier source with: $(print_command)"
  release_image=$(print_tagged_name "content-$requested_release")
  while read -r _ name id _ address; do
    [ "$name" = "$release_image" ] || continue
    source_image=$id
    source_host=$address
    return 0
  done <<END
$kept_images
END
  describe_kept_releases "$kept_images"
  [ -n "$requested_release" ] || abort "a rollback needs the name of a release. Run one of the commands above."
  abort "the release \"$requested_release\" of $service is not kept. Run one of the commands above."
}

# Prints "CREATED CONTENT_NAME ID STATE HOST" for the host's two kept images, and for the image of each container.
list_kept_images() (
  for tag in current previous; do
    id=$(docker images --quiet --no-trunc "$(print_tagged_name "$tag")") || exit 1
    [ -z "$id" ] || print_kept_image "$id" kept || exit 1
  done
  containers=$(list_containers "$service") || exit 1
  for container in $containers; do
    details=$(inspect '{{.Image}} {{.State.Status}}' "$container") || exit 1
    [ -z "$(read_image_id "${details% *}")" ] || print_kept_image "${details% *}" "${details#* }" || exit 1
  done
)

# print_kept_image ID STATE
print_kept_image() (
  name=$(read_content_name "$1") || exit 1
  [ -z "$name" ] || docker image inspect --format "{{or .Created \"unknown\"}} $name $1 $2 $host" "$1"
)

# Describes each release in the output of list_kept_images, newest first.
describe_kept_releases() {
  echo "Kept releases of $service:"
  echo "$1" | sort -r -s -k 1,1 | awk -v command="$(print_command) rollback" '
    { sub(/.*:content-/, "", $2); sub(/\.[0-9]+/, "", $1) }
    !($2 in created) { names[++count] = $2; created[$2] = $1 }
    $4 == "running" { places[$2] = $5 == "" ? " this host" : places[$2] " " $5 }
    END {
      for (n = 1; n <= count; n++) {
        name = names[n]
        print "  " name ", built " created[name] ", " (name in places ? "running on" places[name] : "not running")
        print "    " command " " name
      }
    }'
}

# exit_if_serving CHECK: ends the rollback if no container has another image, and the function CHECK succeeds.
exit_if_serving() {
  [ "$deployed_images" = "$release_image" ] && "$1" || return 0
  echo "The release $requested_release already serves everywhere, so nothing was changed."
  phase=unchanged
  exit 0
}

# On one host, "docker compose up" must not bring back the release that is being undone.
check_image_name() {
  ! is_rollback_image "$image" || return 0
  if ! has_build web; then
    own_name=$(print_own_name)
    # Unlike a tag, a digest cannot be given to another image.
    case $image in *sha256:*) own_name=${own_name:-its earlier digest} ;; esac
    [ -z "$own_name" ] ||
      abort "\"docker compose up\" would bring back $image. Change the web service's image to $own_name, and roll back again."
  fi
  pull_policy=$(read_setting web pull_policy)
  contains 'never missing if_not_present' "${pull_policy:-missing}" ||
    abort "\"docker compose up\" would bring back the newer image. Remove the web service's pull_policy, and roll back again."
}

# Prints a name that the user has given to the rollback's image, preferably in the repository that web uses now.
print_own_name() (
  names=$(list_image_names "$source_image" | grep -Ev "^$project-.*:(current|previous|kept)$") || :
  echo "$names" | grep -m 1 -F "${image%:*}:" || echo "$names" | head -n 1
)

is_rollback_image() {
  [ "$(read_content_name "$1" 2>/dev/null)" = "$release_image" ]
}

restore_on_this_host() {
  failure="cannot restore the image of the release $requested_release"
  echo "Returning to the release $requested_release, with the current settings"
  is_rollback_image "$image" || docker tag "$source_image" "$image"
}
