#!/usr/bin/env bash
# Usage: with-engine.sh COMMAND...
# Runs COMMAND beside a temporary Docker engine. Both are in private network, mount, PID and cgroup
# namespaces, so the engine's firewall rules, mounts and containers end with COMMAND. The namespaces
# are entered in steps, each of which is a function below. DOCKERD_OPTIONS has further options for the engine.
set -euo pipefail
PATH=$PATH:/usr/sbin:/sbin

fail() {
  echo "cannot start a Docker engine: $*" >&2
  exit 1
}

# Prints the mount point of each cgroup hierarchy, and the directory of this process's group in it.
list_cgroups() {
  local controllers path filter mount_point mount_root
  while IFS=: read -r _ controllers path; do
    filter=(-t cgroup2)
    [ -z "$controllers" ] || filter=(-t cgroup -O "$controllers")
    read -r mount_point mount_root < <(findmnt -nf -o TARGET,FSROOT "${filter[@]}") || continue
    echo "$mount_point $mount_point/${path#"$mount_root"}"
  done </proc/self/cgroup
}

# The engine gets a new group below the caller's in each hierarchy, so the caller's limits apply to it.
join_cgroups() {
  local parent file
  while read -r _ parent; do
    mkdir "$parent/$group"
    # A cgroup v1 cpuset accepts no process until it has CPUs and memory nodes.
    if [ -e "$parent/tasks" ] && [ -e "$parent/cpuset.cpus" ]; then
      for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$parent/$group/$file"; done
    fi
    echo 0 >"$parent/$group/cgroup.procs"
  done <<<"$cgroups"
  exec unshare --cgroup --mount bash -euc 'hide_other_cgroups "$@"' - "$@"
}

# The engine enables controllers from the root of a hierarchy down, so the new groups become its roots.
hide_other_cgroups() {
  local mount_point parent
  while read -r mount_point parent; do
    mount --bind "$parent/$group" "$mount_point"
    # A cgroup v2 group can pass controllers to its children only while it has no processes of its own.
    if [ -e "$mount_point/cgroup.controllers" ]; then
      mkdir "$mount_point/tests"
      echo 0 >"$mount_point/tests/cgroup.procs"
    fi
  done <<<"$cgroups"
  exec unshare --net --pid --mount-proc --kill-child bash -euc 'run_with_engine "$@"' - "$@" \
    9</proc/self/ns/net
}

# This is PID 1 of the namespace, so every other process ends when it returns.
run_with_engine() {
  connect_network
  hide_host_files
  reject_stale_addresses
  # shellcheck disable=SC2086 # The options are separate words.
  dockerd --data-root "$directory/data" --log-level warn ${DOCKERD_OPTIONS:-} >"$directory/log" 2>&1 &
  local engine=$! deadline=$((SECONDS + 120))
  export DOCKER_HOST=unix:///run/docker.sock
  until docker version >/dev/null 2>&1; do
    if [ ! -e "/proc/$engine" ] || ((SECONDS > deadline)); then fail "$(tail -n 15 "$directory/log")"; fi
    sleep 0.2
  done
  "$@"
  # Without a further command, bash would replace itself with COMMAND, which reaps no orphans.
  exit
}

# Image builds download packages. slirp4netns relays their connections through ordinary sockets in the
# host's network namespace (descriptor 9), which needs no route or firewall rule there. Its own mount
# namespace lets it keep the host's resolv.conf.
connect_network() {
  mkfifo "$directory/ready"
  nsenter --net=/proc/self/fd/9 unshare --mount slirp4netns --configure --mtu=65520 \
    --disable-host-loopback --ready-fd=3 1 tap0 >"$directory/log" 2>&1 3>"$directory/ready" &
  exec 9<&-
  read -rn 1 <"$directory/ready" || fail "$(cat "$directory/log")"
}

# Once a Docker network is removed, its addresses match only the default route, so a request for a former
# container would reach the host's network. The engine keeps the rules in DOCKER-USER.
reject_stale_addresses() {
  local chain address
  iptables -N DOCKER-USER
  for chain in OUTPUT DOCKER-USER; do
    for address in $mirror_addresses; do iptables -A "$chain" -o tap0 -d "$address" -j RETURN; done
    iptables -A "$chain" -o tap0 -d 172.16.0.0/12,192.168.0.0/16 -j REJECT
  done
}

# Prints the addresses from which builds download. A local mirror or proxy may be in Docker's ranges.
list_mirror_addresses() {
  local host
  for host in deb.debian.org registry.npmjs.org registry-1.docker.io auth.docker.io \
    ${http_proxy:-} ${https_proxy:-} ${HTTP_PROXY:-} ${HTTPS_PROXY:-}; do
    host=${host#*://}
    host=${host##*@}
    getent ahostsv4 "${host%%[:/]*}" || true
  done | cut -d ' ' -f 1 | sort -u
}

# Replaces the directories that the engine writes to, and points DNS queries at slirp4netns.
hide_host_files() {
  local resolver
  resolver=$(realpath -m /etc/resolv.conf)
  mount -t tmpfs none /run
  [ ! -d /etc/docker ] || mount -t tmpfs none /etc/docker
  # With systemd-resolved, the file is a link into /run.
  [ -e "$resolver" ] || install -D /dev/null "$resolver"
  echo 'nameserver 10.0.2.3' >"$directory/resolv.conf"
  mount --bind "$directory/resolv.conf" "$resolver"
}

clean_up() {
  local parent deadline=$((SECONDS + 60))
  jobs -pr | xargs -r kill -KILL
  while read -r _ parent; do
    # A group cannot be removed until the last of its processes has exited.
    while [ -d "$parent/$group" ] && ! find "$parent/$group" -depth -type d -delete 2>/dev/null; do
      ((SECONDS < deadline)) || { echo "cannot remove $parent/$group" >&2 && exit 1; }
      sleep 0.2
    done
  done <<<"$cgroups"
  rm -rf "$directory"
  $had_plugin_directory || rmdir /opt/containerd/{bin,lib,} 2>/dev/null || true
}

[ "$(id -u)" = 0 ] || fail "root is required"
for program in dockerd iptables slirp4netns; do
  command -v "$program" >/dev/null || fail "$program is not installed (install docker.io, iptables and slirp4netns)"
done
cgroups=$(list_cgroups)
[ -n "$cgroups" ] || fail "no control groups are mounted in /sys/fs/cgroup"
mirror_addresses=$(list_mirror_addresses)
directory=$(mktemp -d)
group=gossipd-test-${directory##*.}
# containerd creates this directory. A mount over /opt would also hide programs that the tests need.
had_plugin_directory=true
[ -e /opt/containerd ] || had_plugin_directory=false
trap clean_up EXIT

export cgroups directory group mirror_addresses
export -f fail hide_other_cgroups run_with_engine connect_network reject_stale_addresses hide_host_files
join_cgroups "$@" &
wait $!
