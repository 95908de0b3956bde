# shellcheck shell=sh
# Refuses the Compose features that a deploy would skip. It stops containers with plain Docker, and on several
# hosts also starts them that way, so it misses what Compose does at those moments.

refuse_hooks() {
  ! has_setting "$service" pre_start ||
    fail "a deploy would skip the pre_start hook of $service. Make it a job, as under \"Migrations\" in the production checklist."
  ! has_setting "$service" pre_stop ||
    fail "a deploy would skip the pre_stop hook of $service. Do that work in the application when it gets the stop signal."
  [ -z "$hosts" ] || ! has_setting "$service" post_start ||
    fail "a deploy to several hosts would skip the post_start hook of $service. Do that work in the container's command."
}

# Compose copies a secret or config that is not a file into a container only if it starts that itself.
refuse_inline_files() {
  for section in secrets configs; do
    for name in $(list_sources "$service" "$section"); do
      if print_entry "$section" "$name" | grep -Eq '^    (environment|content):'; then
        abort "$section: $name would be missing on several hosts. Use \"file:\" with a file that each host has, or pass the value in the service's \"environment:\"."
      fi
    done
  done
}
