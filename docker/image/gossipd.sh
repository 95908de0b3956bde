#!/bin/sh
# Starts gossipd on its own Node.js. As a container's main process it runs under tini, which reaps what
# handlers and applications leave behind: Node.js reaps only what it has started itself.
home=/usr/local/lib/gossipd

# The agent writes here how it is (src/agent/services/health-file.ts). /dev/shm can be written in read-only containers, too.
address=${SERF_RPC_ADDR:-${GOSSIPD_RPC_ADDR:-}}
health=/dev/shm/gossipd-health-${address##*/}

# Health checks come every few seconds: this answers without a Node.js, unless the file is missing, out of date,
# another user's, or that of an agent that is gone. Then the agent is asked.
answer() {
  [ ! -L "$health" ] && [ -O /proc/self/fd/0 ] || return
  read -r until pid start stack && read -r alive && read -r ready || return
  read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$until" ] || return
  read -r process < "/proc/$pid/stat" || return
  [ "$*" = health ] || alive=$ready
  # shellcheck disable=SC2086 # its fields
  set -- $process
  [ "${22} ${28}" = "$start $stack" ] || return
  printf '%s\n' "${alive#* }"
  exit "${alive%% *}"
}
case $* in
  health | 'health -ready' | 'health --ready') [ -f "$health" ] && answer "$@" 2> /dev/null < "$health" ;;
  agent* | run*) export GOSSIPD_HEALTH_FILE="$health" ;;
esac

# Optimizing on the main thread saves 3 MB after ten minutes, because each compiler thread keeps memory of its own.
# Measure before adding a flag: most V8 flags invalidate the code cache of Node's built-in modules.
set -- "$home/node" --no-concurrent-recompilation "$home/start.cjs" "$@"
[ $$ -ne 1 ] || exec "$home/tini" -- "$@"
exec "$@"
