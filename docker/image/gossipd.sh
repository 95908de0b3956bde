#!/bin/sh
# Usage: gossipd.sh COMMAND_PATH SYSTEM_LOADER [ARGUMENT...]
#
# Runs gossipd on its private Node.js. As PID 1, it runs under tini to reap the orphaned processes
# of handlers and applications, because Node.js reaps only its own children.
#
# bin/gossipd (scripts/package/gossipd.c) runs this script with the bundled BusyBox, which is
# statically linked and has grep and od built in. Variables have a prefix so that they do not overwrite
# environment variables that the application inherits.
_gossipd_home=${0%/*} _gossipd_command=$1 _gossipd_loader=$2
shift 2

# The agent writes its health status to this file (see src/agent/components/health-file.ts). /dev/shm
# is writable even in read-only containers.
_gossipd_address=${SERF_RPC_ADDR:-${GOSSIPD_RPC_ADDR:-}}
_gossipd_health_file=/dev/shm/gossipd-health-${_gossipd_address##*/}

# Fast path for `gossipd health`, which runs every few seconds: reports the status from the health
# file without starting Node.js. Falls back to querying the agent if the file is missing, stale,
# owned by another user, or was written by an agent that has exited.
# shellcheck disable=SC3043 # every shell that runs this script supports local
report_cached_health() {
  local expires pid start stack alive ready now proc_stat _
  [ ! -L "$_gossipd_health_file" ] && [ -O /proc/self/fd/0 ] || return
  read -r expires pid start stack && read -r alive && read -r ready || return
  read -r now _ < /proc/uptime && [ "${now%.*}" -lt "$expires" ] || return
  read -r proc_stat < "/proc/$pid/stat" || return
  [ "$*" = health ] || alive=$ready
  # shellcheck disable=SC2086 # split the stat line into fields
  set -- $proc_stat
  [ "${22} ${28}" = "$start $stack" ] || return
  printf '%s\n' "${alive#* }"
  exit "${alive%% *}"
}
case $* in
  health | 'health -ready' | 'health --ready') [ -f "$_gossipd_health_file" ] && report_cached_health "$@" 2> /dev/null < "$_gossipd_health_file" ;;
  agent* | run*) [ ! -d /proc/self ] || export GOSSIPD_HEALTH_FILE="$_gossipd_health_file" ;;
esac

# Keep an application's NODE_OPTIONS out of gossipd. See src/cli/launcher-environment.ts.
# bin/gossipd.js contains the same commands.
export GOSSIPD_SAVED_NODE_OPTIONS="${NODE_OPTIONS+=$NODE_OPTIONS}"
case $1 in
  agent | simulate) ;;
  *) NODE_OPTIONS= ;;
esac
export NODE_OPTIONS="${GOSSIPD_NODE_OPTIONS:-$NODE_OPTIONS}"
# dash drops variables with names such as spring.profiles.active, so pass them on in hexadecimal.
# Linux limits the size of one variable to 128 KiB. Only the commands that start the user's programs
# need them. If a flag comes first, the command is not known here.
case $1 in
  agent | doctor | handlers | lb | run | -*)
    GOSSIPD_SAVED_VARIABLES=$({ LC_ALL=C grep -azv '^[A-Za-z_][A-Za-z0-9_]*=' | od -An -v -tx1; } 2>&- < /proc/self/environ)
    [ "${#GOSSIPD_SAVED_VARIABLES}" -gt 131000 ] || export GOSSIPD_SAVED_VARIABLES
    # Node.js raises this limit. See src/system/processes/open-files-limit.ts.
    # shellcheck disable=SC2155,SC3045 # every shell that runs this script supports ulimit -Sn
    export GOSSIPD_SAVED_OPEN_FILES="$(ulimit -Sn)"
    ;;
esac

# A preloaded library is built for the system's C library, and may fail to load with the bundled one.
[ -z "${LD_PRELOAD+set}" ] || export GOSSIPD_SAVED_LD_PRELOAD="$LD_PRELOAD"
unset LD_PRELOAD

# Undo the changes that the BusyBox shell makes to the environment.
SHLVL=$((SHLVL - 1))
[ "$SHLVL" -gt 0 ] || unset SHLVL
[ "$PATH" != /sbin:/usr/sbin:/bin:/usr/bin ] || grep -qz ^PATH= /proc/$$/environ 2>&- || unset PATH

# Optimizing on the main thread saves memory, because each compiler thread keeps some of its own.
# Measure before adding a flag: most V8 flags invalidate the code cache of Node's built-in modules.
set -- "$_gossipd_home/node" --no-concurrent-recompilation "$_gossipd_home/start.cjs" --as "$_gossipd_command" "$@"

# Whether the system's loader finds all that Node.js needs, if it looks in the directory $1 first. It
# exits with 0 if a library is too old. musl's loader, which may have the same path, rejects the options.
can_use_system_loader() {
  [ -x "$_gossipd_loader" ] || return
  case $("$_gossipd_loader" --inhibit-rpath '' --library-path "$1" --list "$_gossipd_home/node" 2>&1 || echo 'not found') in
    *'not found'* | *libc.musl*) return 1 ;;
  esac
}

# Name service modules are built for the system's C library, so the bundled one is the last resort.
# The options override the RPATH of Node.js and the application's LD_LIBRARY_PATH.
if [ -n "$_gossipd_loader" ]; then
  if can_use_system_loader ''; then
    _gossipd_libraries=
  elif can_use_system_loader "$_gossipd_home/lib/gcc"; then
    _gossipd_libraries=$_gossipd_home/lib/gcc
  else
    _gossipd_libraries=$_gossipd_home/lib _gossipd_loader=$_gossipd_home/lib/${_gossipd_loader##*/}
  fi
  set -- "$_gossipd_loader" --inhibit-rpath '' --library-path "$_gossipd_libraries" "$@"
fi
[ $$ -ne 1 ] || exec "$_gossipd_home/tini" -- "$@"
exec "$@"
