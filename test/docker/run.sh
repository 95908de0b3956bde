#!/usr/bin/env bash
# Usage: test/docker/run.sh [VITEST_ARGUMENT...]
# Runs the Docker tests on the running engine, or else on a temporary one, which requires root.
set -euo pipefail
cd "$(dirname "$0")/../.."

tests=(npx vitest run --project docker "$@")
if docker version >/dev/null 2>&1; then exec "${tests[@]}"; fi
exec test/docker/support/with-engine.sh "${tests[@]}"
