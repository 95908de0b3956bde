#!/usr/bin/env bash
# Usage: test/systemd/run.sh [VITEST_ARGUMENT...]
# Installs the Debian package on machines that run systemd, and follows the systemd guide on them.
# Requires root, debootstrap, systemd-nspawn and lintian. Set GOSSIPD_DEB and GOSSIPD_ARCHIVE to test
# existing packages.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh

# The machines have no network, so apt cannot install libatomic1, on which the package depends.
bootstrap_tree trixie-systemd trixie systemd systemd-sysv dbus haproxy nginx curl iproute2 procps openssl \
  libnss-myhostname socat libatomic1
export SYSTEMD_TREE=$root/trixie-systemd

if [ -z "${GOSSIPD_DEB:-}" ] || [ -z "${GOSSIPD_ARCHIVE:-}" ]; then
  packages=$(mktemp -d)
  trap 'rm -rf "$packages"' EXIT
  npm run --silent package -- --out "$packages"
  : "${GOSSIPD_DEB:=$(echo "$packages"/*.deb)}" "${GOSSIPD_ARCHIVE:=$(echo "$packages"/*.tar.gz)}"
fi
export GOSSIPD_DEB GOSSIPD_ARCHIVE

# The machines and the other members share a bridge in a private network namespace.
unshare --net sh -ec '
  ip link set lo up
  test/support/system/add-bridge.sh switch
  ip address add 192.0.2.11/24 dev switch
  ip address add 192.0.2.12/24 dev switch
  exec "$@"' - npx vitest run --project systemd "$@"
