#!/usr/bin/env bash
# Usage: test/packaging/fresh-clone.sh NODE_VERSION...
# Runs the README's commands as a new user does: each in a fresh clone of the last commit, without
# root, on a minimal Debian system that has only Node.js and npm. `npm test` runs on every version of
# Node.js, and the demo on the first and the last. Requires root and debootstrap.
set -euo pipefail
: "${1:?usage: test/packaging/fresh-clone.sh NODE_VERSION...}"
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh
# shellcheck source=test/versions/node.sh
. test/versions/node.sh

# Node.js links against libatomic.
bootstrap_tree bookworm-minimal bookworm libatomic1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
system=$work/root
cp -a "$root/bookworm-minimal" "$system"

cp -a "$(dirname "$(realpath "$(command -v npm)")")/.." "$system/usr/local/lib/npm"
for program in npm npx; do ln -s "../lib/npm/bin/$program-cli.js" "$system/usr/local/bin/$program"; done
cp /etc/hosts /etc/resolv.conf "$system/etc"
useradd --prefix "$system" --uid 1000 --user-group user
environment=(HOME=/home/user PATH=/usr/local/bin:/usr/bin:/bin "npm_config_registry=$(npm config get registry)")
if [ -n "${NODE_EXTRA_CA_CERTS:-}" ]; then
  install -m 644 "$NODE_EXTRA_CA_CERTS" "$system/etc/extra-ca.pem"
  environment+=(NODE_EXTRA_CA_CERTS=/etc/extra-ca.pem)
fi

# run_in_clone COMMAND...: the command's mounts and processes end with it.
run_in_clone() {
  rm -rf "$system/home/user"
  git clone -q --no-hardlinks . "$system/home/user/gossipd"
  chown -R 1000:1000 "$system/home/user"
  # The shell stays as PID 1 to reap orphans.
  # shellcheck disable=SC2016 # expanded by the inner shell
  unshare --mount --pid --kill-child bash -ec '
    mount -t proc proc "$0/proc"
    mount --rbind /dev "$0/dev"
    chroot --userspec=user "$0" "$@"
    exit' "$system" env -i -C /home/user/gossipd "${environment[@]}" "$@" </dev/null
}

results=() status=0
# check COMMAND...: records the result, so that one run reports every version that fails.
check() {
  local title result=passed
  title="Node.js $(chroot "$system" /usr/local/bin/node --version): $*"
  printf '\n--> %s\n' "$title"
  run_in_clone "$@" || result=FAILED status=1
  results+=("$title: $result")
}

for version; do
  install_node "$version" "$system/usr/local"
  if [[ $version == "$1" || $version == "${*: -1}" ]]; then check npm run demo -- --script; fi
  check npm test
done
printf '%s\n' "" "${results[@]}"
exit "$status"
