#!/usr/bin/env bash
# Usage: npm run test:versions [-- VITEST_ARGUMENT...]
# Runs the core load balancer tests and a mixed-cluster test against the packages of newer Debian
# releases. Each release is bootstrapped into a chroot that is cached in GOSSIPD_VERSIONS_DIR.
# Requires root.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=${GOSSIPD_VERSIONS_DIR:-/var/cache/gossipd-versions}
releases=(trixie sid)
programs=(/usr/sbin/haproxy /usr/sbin/nginx /usr/sbin/keepalived)
traffic=(samples haproxy-start haproxy-runtime haproxy-rollback nginx dns vip)
peers=(address-change)

# Bootstraps into a temporary directory, so that an interrupted run is not mistaken for a complete
# one.
bootstrap_release() {
  local release=$1 include
  [ -x "$root/$release/usr/bin/socat" ] && return
  include=$(printf '%s,' haproxy nginx-light keepalived serf socat)
  mkdir -p "$root"
  rm -rf "${root:?}/$release" "$root/$release.new"
  debootstrap --variant=minbase --include="${include%,}" "$release" "$root/$release.new" >"$root/$release.log" || {
    tail -5 "$root/$release.log" >&2
    return 1
  }
  mv "$root/$release.new" "$root/$release"
}

# Creates a PATH directory of wrappers that run the release's programs in its chroot, with access to
# the host's files and processes.
create_wrappers() {
  local release=$1 program
  mkdir -p "$root/$release.path"
  for program in "${programs[@]}"; do
    cat >"$root/$release.path/${program##*/}" <<END
#!/bin/sh
exec unshare -m "$PWD/test/versions/inside.sh" "$root/$release" "$program" "\$@"
END
    chmod +x "$root/$release.path/${program##*/}"
  done
  # serf runs outside the chroot: it needs nothing from it, and its handlers need the host's
  # programs.
  ln -sf "$root/$release/usr/bin/serf" "$root/$release.path/serf"
}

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
