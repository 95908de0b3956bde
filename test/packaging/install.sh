#!/usr/bin/env bash
# Installs gossipd the way users do, outside the checkout.
#
#   test/packaging/install.sh        with the current Node.js: one install from the packed package and one from a git URL
#   test/packaging/install.sh --all  also every other documented way to install, and every supported Node.js
#
# The default run packs the checkout as it is, so build it first. Installs from git use the committed files.
set -euo pipefail
cd "$(dirname "$0")/../.."

case $* in
  '' | --all) ;;
  *) echo "usage: test/packaging/install.sh [--all]" >&2 && exit 2 ;;
esac

fail() {
  echo "FAIL $*" >&2
  exit 1
}

# check_command LABEL COMMAND...
check_command() {
  local label=$1 output
  shift
  output=$("$@" version) || fail "$label: 'gossipd version' failed"
  [ "${output%%$'\n'*}" = "$version" ] || fail "$label: expected version $version, got: $output"
  # The help is rendered by commander, so this also checks that dependencies are installed.
  "$@" members -h > /dev/null || fail "$label: 'gossipd members -h' failed"
  echo "ok   $label (${SECONDS}s)"
}

# check_global_install LABEL NPM_ARGUMENT...
check_global_install() {
  local label=$1 prefix
  shift
  prefix=$(mktemp -d "$work/global.XXXXXX")
  npm install --global --prefix "$prefix" "$@" > /dev/null
  [ -s "$prefix/share/man/man1/gossipd.1" ] || fail "$label: the manual page is missing"
  check_command "$label" "$prefix/bin/gossipd"
}

# check_project_install LABEL PACKAGE
check_project_install() (
  cd "$(mktemp -d "$work/project.XXXXXX")"
  echo '{ "name": "consumer", "version": "1.0.0" }' > package.json
  npm install "$2" > /dev/null
  node -e 'import("gossipd").then(({ Agent }) => Agent.start.call)'
  node -e 'require("gossipd").Agent.start.call'
  # The SBOM must list each bundled package in the version that was bundled.
  npm sbom --omit=dev --sbom-format=cyclonedx > sbom.json
  bundled=$(grep -E '^[@a-z][^ ]* [0-9]+\.[0-9]+\.[0-9]+$' node_modules/gossipd/dist/bundle/THIRD-PARTY.txt)
  while read -r name bundled_version; do
    grep -qF "\"$name@$bundled_version\"" sbom.json || fail "$1: the SBOM lacks $name@$bundled_version"
  done <<< "$bundled"
  check_command "$1" npx gossipd
)

check_refusal() {
  local output
  if output=$(npm install --global --prefix "$work/refused" "$git_url" 2>&1); then
    fail "a global install from git without --install-links succeeded"
  fi
  [[ $output == *"npm install --global --install-links"* ]] || fail "the refusal does not name the fix: $output"
  echo "ok   global install from git without --install-links is refused (${SECONDS}s)"
}

# check_node_version VERSION PACKAGE
check_node_version() (
  install_node "$1" "$work/node-$1"
  PATH=$work/node-$1/bin:$PATH
  label="Node.js $(node --version)"
  check_global_install "$label, global" "$2"
  check_project_install "$label, in a project" "$2"
  check_command "$label, npx" npx --yes --package="$2" gossipd
)

[ -f dist/bundle/THIRD-PARTY.txt ] || fail "the checkout is not built: run 'npm run build'"
checkout=$PWD
version=$(node -p 'require("./package.json").version')
# shellcheck source=test/versions/node.sh
. test/versions/node.sh
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git clone -q --bare . "$work/gossipd.git"
git_url=git+file://$work/gossipd.git
cd "$work"
export npm_config_loglevel=error npm_config_update_notifier=false npm_config_prefer_offline=true
export npm_config_audit=false npm_config_fund=false

package=$work/$(npm pack --silent --ignore-scripts "$checkout" | tail -n 1)
check_global_install "global install from the packed package" --ignore-scripts "$package"
check_global_install "global install from a git URL" --install-links "$git_url"
[ "$*" = --all ] || exit 0

check_refusal
check_project_install "project install from a git URL" "$git_url"

git clone -q gossipd.git clone
package=$work/clone/$(cd clone && npm pack --silent)
for node_version in "${lowest_node_versions[@]}" "${maintained_node_lines[@]}"; do
  check_node_version "$node_version" "$package"
done
