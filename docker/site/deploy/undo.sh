# shellcheck shell=sh
# Ends a deploy or a rollback with the command that undoes it.

# A line "CONTENT_NAME HOST" for each host, with the image of the last deploy that finished there.
undo_targets=
has_started_containers=false

# It must precede the deploy, which moves the tag "current".
find_undo_targets() {
  failure="cannot find the running release"
  undo_targets=$(on_each_host print_undo_target)
}

# The tag says nothing about what a deploy replaces if the host has no container, or only those whose image is gone.
print_undo_target() (
  images=$(list_container_images) || exit 1
  [ -n "$(without unknown "$images")" ] || exit 0
  current=$(read_tagged_image current) || exit 1
  [ -z "$current" ] || echo "$current $host"
)

# If the hosts had different releases, as when one has missed a deploy, no command restores them all, so each gets its own.
print_undo_commands() (
  [ "$has_started_containers" = true ] || exit 0
  targets=$(echo "$undo_targets" | cut -d ' ' -f 1 | sort -u)
  for target in $(without "$release_image" "$targets"); do
    if on_each_host has_only_image "$target" 2>/dev/null; then continue; fi
    if [ "$target" = "$targets" ]; then
      echo "To undo this $action, run:"
    else
      echo "To return to the release that was on $(echo "$undo_targets" | awk -v name="$target" '$1 == name { print $2 }' | xargs), run:"
    fi
    echo "$(print_command) rollback $(print_release_name "$target")"
  done
)

# Fails if a container of the host has another image, or if that is unknown.
has_only_image() (
  is_reachable "$host" && images=$(list_container_images) && [ -z "$(without "$1" "$images")" ]
)
