#!/usr/bin/env bash
# Usage: test/versions/differential.sh [VITEST_ARGUMENT...]
# Runs the whole differential matrix against the installed proxies and against those of Debian
# unstable. The two runs are concurrent, because each uses one core. Requires root.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh
bootstrap_release sid
create_wrappers sid

export TEST_LB_FULL=1
PATH="$root/sid.path:$PATH" npx vitest run --project traffic differential/ "${@/%.json/-sid.json}" \
  >"$root/differential.log" 2>&1 &
newest=$!

status=0
npx vitest run --project traffic differential/ "$@" || status=1
wait "$newest" || status=1
echo "== sid"
cat "$root/differential.log"
exit "$status"
