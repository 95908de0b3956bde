#!/bin/sh
# Usage: with-engine.sh host.sh ADDRESS HOME 8<NETWORK_NAMESPACE
# Turns a temporary engine into a host: it takes eth0 from the namespace on descriptor 8, and serves SSH there
# for the user "deploy", whose key is in HOME/.ssh. Its users and mounts end with the engine.
set -eu
address=$1
home=$2

nsenter --net=/proc/self/fd/8 ip link set eth0 netns $$
ip addr add "$address/24" dev eth0
ip link set eth0 up

# sshd needs its own user, and Debian's build also needs a directory in /run.
{ cat /etc/passwd && echo "deploy:*:4242:4242::$home:/bin/sh" && echo "sshd:*:4241:65534::/:/bin/false"; } >/run/passwd
mount --bind /run/passwd /etc/passwd
mkdir /run/sshd
chown -R 4242 "$home"
chgrp 4242 /run/docker.sock

ssh-keygen -q -t ed25519 -N '' -f /run/host-key
# The engine's programs need not be in the default PATH, and the home directory is below a world-writable one.
cat >/run/sshd_config <<END
ListenAddress $address
HostKey /run/host-key
PidFile none
AllowUsers deploy
AuthenticationMethods publickey
SetEnv PATH=$PATH
StrictModes no
END
exec "$(command -v sshd)" -D -e -f /run/sshd_config
