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

{ cat /etc/passwd && echo "deploy:x:4242:4242::$home:/bin/sh"; } >/run/passwd
mount --bind /run/passwd /etc/passwd
chown -R 4242 "$home"
chgrp 4242 /run/docker.sock

# The engine's programs need not be in the default PATH.
cat >/run/login <<END
#!/bin/sh
PATH=$PATH
eval "\$SSH_ORIGINAL_COMMAND"
END
chmod 755 /run/login
dropbearkey -t ed25519 -f /run/host-key >/dev/null
exec dropbear -F -E -s -W 4194304 -r /run/host-key -c /run/login -p "$address:22"
