# shellcheck shell=sh
# The steps of "deploy.sh rollback" that take the place of the build.

# Sets $rollback_image to a content name, and $rollback_tag to its tag. A container that lacks the current image is
# left from a run that stopped half-way. The current image then undoes that deploy, or finishes that rollback.
choose_rollback_image() {
  failure="cannot find the previous image"
  current_image=$(read_site_image current)
  if [ -n "$(without "$current_image" "$deployed_images")" ]; then
    rollback_tag=current
    rollback_image=$current_image
  else
    rollback_tag=previous
    rollback_image=$(read_site_image previous)
    [ "$rollback_image" != "$current_image" ] || rollback_image=
  fi
  [ -n "$rollback_image" ] ||
    abort "there is no previous image of $service to roll back to. Deploy a fix or the earlier source with: ./deploy.sh"
}

# Prints the image that has the tag $1 on most hosts, because a host that was added later has another history.
# In a tie, the newer image wins, because the other host has probably missed some deploys.
read_site_image() (
  images=$(on_each_host read_dated_image "$1") || exit 1
  echo "$images" | sort -r | awk '
    { images[NR] = $2; votes[$2]++ }
    END {
      winner = images[1]
      for (n = 2; n <= NR; n++) if (votes[images[n]] > votes[winner]) winner = images[n]
      print winner
    }'
)

# Prints "CREATED NAME" for the image tagged $1. The output is empty if the tag does not exist.
read_dated_image() (
  name=$(read_tagged_image "$1") || exit 1
  [ -z "$name" ] || docker image inspect --format "{{.Created}} $name" "$(print_tagged_name "$1")"
)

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
  names=$(list_image_names "$(print_tagged_name "$rollback_tag")" | grep -Ev "^$project-.*:(current|previous|kept)$") || :
  echo "$names" | grep -m 1 -F "${image%:*}:" || echo "$names" | head -n 1
)

is_rollback_image() {
  [ "$(read_content_name "$1" 2>/dev/null)" = "$rollback_image" ]
}

restore_on_this_host() {
  failure="cannot restore the previous image"
  echo "Returning to the earlier image, with the current settings"
  is_rollback_image "$image" || docker tag "$(print_tagged_name "$rollback_tag")" "$image"
  record_image "$image"
}

# A host that was added since the image served gets it from one that has it.
restore_on_several_hosts() {
  for address in $hosts; do
    [ -z "$(on "$address" read_image_id "$release_image")" ] || source_host=$address
  done
  source_image=$release_image
  for host in $hosts; do
    copy_release
  done
  failure="cannot restore the previous image"
  on_each_host record_image "$release_image"
}
