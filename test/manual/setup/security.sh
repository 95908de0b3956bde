# shellcheck shell=bash disable=SC2034
# Starts an agent that encrypts gossip and refuses remote control, for docs/security.md.
old_key=AQEBAQEBAQEBAQEBAQEBAQ==
mkdir conf.d
echo '{"remote_control": "none"}' >conf.d/remote-control.json
install -m 600 /dev/null keyring.json
echo "[\"$old_key\"]" >keyring.json
gossipd agent -config-dir conf.d -keyring-file keyring.json -retry-join 192.0.2.11 >agent.log &
agent_pid=$!

wait_for_log() {
  until grep -q "$1" agent.log; do sleep 0.1; done
}

# Succeeds if the old key is gone, and the other member still responds but refuses key commands.
check_rotation() {
  ! grep -qF "$old_key" keyring.json && grep 'refused because' <(gossipd keys -list)
}
