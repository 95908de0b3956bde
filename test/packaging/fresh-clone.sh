#!/usr/bin/env bash
# Usage: test/packaging/fresh-clone.sh NODE_PREFIX [VITEST_ARGUMENT...]
# Runs the README's demo and `npm test` as a new user does: each in a fresh clone of the last commit,
# without root, on a minimal Debian system that has only the Node.js and npm of NODE_PREFIX. Requires
# root and debootstrap.
set -euo pipefail
prefix=$(realpath "${1:?usage: test/packaging/fresh-clone.sh NODE_PREFIX [VITEST_ARGUMENT...]}")
shift
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh

bootstrap_tree bookworm-minimal bookworm base-files
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
system=$work/root
cp -a "$root/bookworm-minimal" "$system"

# The other programs in the prefix, such as conda-forge's openssl, are left out.
cp -a "$prefix"/bin/{node,npm,npx} "$system/usr/local/bin"
cp -a "$prefix/lib" "$system/usr/local"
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

run_in_clone npm run demo -- --script
run_in_clone npm test -- "$@"
