# shellcheck shell=bash
# The Node.js releases that gossipd is tested on. Source this file from the root of the checkout.
# shellcheck disable=SC2034 # used by the scripts that source this file

# The first release of each range in package.json, oldest first.
read -ra lowest_node_versions < <(node -p 'require("./package.json").engines.node.match(/\d+\.\d+\.\d+/g).join(" ")')

# The supported release lines that the Node.js project maintains.
maintained_node_lines=(26)

# install_node VERSION PREFIX: unpacks the newest release that matches VERSION, so that it runs as
# PREFIX/bin/node. The npm package `node` has the official builds as soon as they are released, whereas
# distributions are several releases behind.
install_node() (
  platform=$(node -p 'process.platform + "-" + process.arch')
  mkdir -p "$2"
  cd "$2" || exit
  archive=$(npm pack --loglevel=error --prefer-online "node-$platform@$1")
  tar -xzf "$archive" --strip-components=1 package/bin/node package/LICENSE
  rm "$archive"
)
