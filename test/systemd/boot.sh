#!/usr/bin/env bash
# Usage: boot.sh TREE BRIDGE [NSPAWN_ARGUMENT...]
# Boots TREE with systemd-nspawn until it powers off. The machine has private mount, PID and cgroup
# namespaces, and its changes to TREE are kept in memory.
set -euo pipefail
tree=$1 bridge=$2
shift 2

# systemd manages the cgroups below the one in which it starts, so it gets an empty one.
cgroup=$(findmnt -nf -t cgroup2 -o TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/gossipd-test-$$
mkdir "$cgroup"
# shellcheck disable=SC2317 # called by the trap
clean_up() {
  echo 1 >"$cgroup/cgroup.kill"
  while grep -q '^populated 1' "$cgroup/cgroup.events"; do sleep 0.1; done
  find "$cgroup" -depth -type d -delete
}
trap clean_up EXIT

(
  echo 0 >"$cgroup/cgroup.procs"
  exec unshare --cgroup --pid --mount-proc --kill-child sh -ec '
    umount -R /sys/fs/cgroup
    mount -t cgroup2 none /sys/fs/cgroup
    mount -t tmpfs none /run
    exec "$@"' - \
    systemd-nspawn --boot --quiet --register=no --keep-unit --console=read-only --link-journal=no \
    --volatile=overlay --directory="$tree" --machine="test-$$" --network-bridge="$bridge" "$@"
) &
wait $!
