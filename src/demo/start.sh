#!/bin/sh
# Entry point of `npm run demo`. Prints an introduction before the slow steps, then builds and
# starts the demo.
set -eu
cat <<'TEXT'
Three web servers and a load balancer, an agent beside each, and clients that count what they lose.
Soon you can stop and kill servers by keys, and see the balancer follow.
TEXT
if ! [ node_modules/.package-lock.json -nt package-lock.json ]; then
  echo "First npm fetches the packages that build it: once, for a minute or so."
fi
npm run --silent packages
echo "Building takes about 10 seconds ..."
node_modules/.bin/tsc -b src/demo src/lib
node scripts/build/main.js
exec node dist/demo/main.js "$@"
