#!/usr/bin/env bash
# Usage: npm run test:versions [-- VITEST_ARGUMENT...]
# Runs the core load balancer tests and a mixed-cluster test against the packages of newer Debian
# releases. Requires root.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=test/versions/releases.sh
. test/versions/releases.sh
releases=(trixie sid)
traffic=(
  samples/samples haproxy/{start,runtime,rollback.gate,adoption,round-robin,server-state,failed-server}
  balancer/{external-reload,blocked-signals.mock,dns} nginx/{driver,drain}
  services/{service-routes,service-tags.gate} vip/vip
)
peers=(address-change starter-scripts)

for release in "${releases[@]}"; do bootstrap_release "$release" & done
wait
for release in "${releases[@]}"; do
  bootstrap_release "$release"
  create_wrappers "$release"
done

# The mixed-cluster test mostly waits for Serf, so run it in parallel, in its own network namespace.
chroot "$root/$release" dpkg-query -W serf >"$root/serf.log"
PATH="$root/$release.path:$PATH" unshare -n sh -c 'ip link set lo up && exec "$@"' - \
  npx vitest run --project peers "${peers[@]/%/.test.ts}" "${@/%.json/-serf.json}" >>"$root/serf.log" 2>&1 &
cluster=$!

status=0
for release in "${releases[@]}"; do
  export PATH="$root/$release.path:$PATH"
  echo "== $release: $(haproxy -v | head -1), $(nginx -v 2>&1), $(keepalived -v 2>&1 | head -1)"
  npx vitest run --project traffic "${traffic[@]/%/.test.ts}" "${@/%.json/-$release.json}" || status=1
done
wait "$cluster" || status=1
cat "$root/serf.log"
exit "$status"
