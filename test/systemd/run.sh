#!/usr/bin/env bash
# Usage: test/systemd/run.sh [VITEST_ARGUMENT...]
# Installs the Debian package on machines that run systemd, and follows the systemd guide on them.
# Requires root, debootstrap and systemd-nspawn. Set GOSSIPD_DEB to test an existing package.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh

bootstrap_tree trixie-systemd trixie systemd systemd-sysv dbus haproxy nginx curl iproute2 procps openssl
export SYSTEMD_TREE=$root/trixie-systemd

if [ -z "${GOSSIPD_DEB:-}" ]; then
  packages=$(mktemp -d)
  trap 'rm -rf "$packages"' EXIT
  npm run --silent package -- --only deb --out "$packages"
  GOSSIPD_DEB=$(echo "$packages"/*.deb)
fi
export GOSSIPD_DEB

# The machines and the other members share a bridge in a private network namespace.
unshare --net sh -ec '
  ip link set lo up
  ip link add switch type bridge
  ip address add 192.0.2.11/24 dev switch
  ip address add 192.0.2.12/24 dev switch
  ip link set switch up
  exec "$@"' - npx vitest run --project systemd "$@"
