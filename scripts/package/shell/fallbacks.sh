# shellcheck shell=dash
# Defines a shell function for each bundled tool that is not on the PATH. Unlike another directory in
# PATH, functions are not inherited by the programs that the shell starts.

# The PATH is searched again on each call, because the script may have changed it.
_gossipd_run_tool() {
  if (unset -f "$1" && hash "$1") 2>&-; then
    command "$@"
  else
    local _gossipd_tool="$1"
    shift
    "/usr/local/lib/gossipd/libexec/$_gossipd_tool" "$@"
  fi
}

for _gossipd_tool in /usr/local/lib/gossipd/libexec/*; do
  _gossipd_tool=${_gossipd_tool##*/}
  hash "$_gossipd_tool" 2>&- ||
    eval "$_gossipd_tool() { _gossipd_run_tool $_gossipd_tool \"\$@\"; }"
done
unset _gossipd_tool
