#!/bin/bash
# Usage: host.sh NAME ADDRESS NAME=ADDRESS...
#
# The shell of one host, in its own network, mount and UTS namespaces. It resembles a reader's
# machine: an IP address, a home directory, writable service directories, and gossipd installed by npm.
set -e -o pipefail
host_dir=$SANDBOX/$1
trap 'echo 1 >"$host_dir/status"' EXIT
trap 'echo "exit status $?: $BASH_COMMAND" >&2' ERR

hostname "$1"
ip link set lo up
ip link add eth0 type veth peer name "to-$1" netns 1
ip addr add "$2/24" dev eth0
ip link set eth0 up
shift 2

cp -a /etc "$host_dir/etc"
mount --bind "$host_dir/etc" /etc
for directory in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 none $directory; done
mkdir -p /etc/haproxy /run/haproxy /var/lib/haproxy /var/lib/nginx /var/log/nginx
rm -f /etc/hosts
echo "127.0.0.1 localhost" >/etc/hosts
for host in "$@"; do echo "${host#*=} ${host%=*}" >>/etc/hosts; done

export HOME=$host_dir/home
mkdir "$HOME"
cd "$HOME"

while echo 0 >"$host_dir/status" && read -r step_script <"$host_dir/step"; do
  # shellcheck source=/dev/null
  . "$step_script"
done
