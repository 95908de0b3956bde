# shellcheck shell=sh
# Reads the site's settings from "docker compose config", which merges all files and prints them in a fixed layout.

read_config() {
  refuse_unset_variables
  config=$(docker compose config) || exit 1
  project=$(printf '%s\n' "$config" | sed -n 's/^name: //p' | unquote)
  [ -n "$project" ] || fail '"docker compose config" prints no project name; upgrade to Docker Compose 2.24 or later'
}

# Compose only warns, and so cuts a secret short at a "$". Its warning has the rest of that secret as the name.
refuse_unset_variables() {
  case $(docker compose config 2>&1 >/dev/null) in
    *'variable is not set'*)
      fail "the settings use a variable that is not set. To see its name, run: docker compose config --quiet
If a value in .env contains a \"\$\", put it in single quotes. If the variable may be empty, write \${NAME:-}." ;;
  esac
}

unquote() {
  tr -d "\"'"
}

# Prints a variable as Compose reads it, from the environment or .env. Compose may fold it over several lines.
read_variable() (
  document=$(printf 'services: {}\nx-value: "%s"\n' "\${$1:-}" | docker compose --project-name "$project" --file - config) ||
    exit 1
  printf '%s\n' "$document" | awk '/^[^ ]/ { is_selected = sub(/^x-value:/, "") } is_selected' | unquote
)

# print_entry SECTION NAME
print_entry() {
  printf '%s\n' "$config" | awk -v section="$1:" -v header="  $2:" '
    /^[^ ]/ { is_in_section = $0 == section }
    /^ ? ?[^ ]/ { is_selected = is_in_section && $0 == header }
    is_selected'
}

print_service() {
  print_entry services "$1"
}

# read_setting SERVICE KEY
read_setting() {
  print_service "$1" | sed -n "s/^    $2: //p" | unquote
}

# read_nested_setting SERVICE KEY: reads a key one level further down, such as a variable. Compose prints
# null for a variable that is listed without a value. A token may contain quotes, so only YAML's are removed.
read_nested_setting() {
  print_service "$1" | sed -n "s/^      $2: //p" | tail -n 1 |
    sed -e '/^null$/d' -e 's/^"\(.*\)"$/\1/' -e t -e "/^'/!b" -e "s/^'\(.*\)'$/\1/" -e "s/''/'/g"
}

# has_setting SERVICE KEY
has_setting() {
  print_service "$1" | grep -q "^    $2:"
}

has_build() {
  has_setting "$1" build
}

# list_sources SERVICE KEY: prints the names of a service's secrets or configs.
list_sources() {
  print_service "$1" | awk -v key="$2:" '
    /^    [^ ]/ { is_selected = $1 == key }
    is_selected && $2 == "source:" { print $3 }'
}

read_image_name() (
  name=$(read_setting "$1" image)
  echo "${name:-$project-$1}"
)

# Prints SERVICE:CONDITION for each dependency of a service. An optional one may be disabled by its profile.
list_dependencies() (
  dependencies=$(print_service "$1" | unquote | awk '
    /^    [^ ]/ { is_selected = $1 == "depends_on:" }
    is_selected && /^      [^ ]/ { name = $1 }
    is_selected && $1 == "condition:" { print name $2 }')
  for dependency in $dependencies; do
    [ -z "$(print_service "${dependency%:*}")" ] || echo "$dependency"
  done
)
