# shellcheck shell=bash
# The tutorial's lb1, for the guides that continue with its cluster. Each host sources this file.
if [ "$(hostname)" = lb1 ]; then
  # The tutorial's shell blocks from the first file that it writes to the start of the agent.
  # shellcheck disable=SC2016 # The backticks are Markdown fences.
  sed -n '/^```$/,/^```sh$/d; /^cat >haproxy.cfg/,$p; /^gossipd agent/q' \
    "$(gossipd path docs/tutorial.md)" >start.sh
  # shellcheck source=/dev/null
  . ./start.sh
fi
