#!/usr/bin/env bash
# npm run test:versions [-- vitest's arguments]: the core of the balancer's tests and a mixed cluster, with the
# programs of Debian's later releases. Each release gets a folder of its own, kept for the next time; needs root.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=${GOSSIPD_VERSIONS_DIR:-/var/cache/gossipd-versions}
releases=(trixie sid)
programs=(/usr/sbin/haproxy /usr/sbin/nginx /usr/sbin/keepalived)
traffic=(samples haproxy-start haproxy-runtime haproxy-rollback nginx dns vip)
peers=(return-elsewhere)

# Made under another name, so that one that was cut off is made again.
make_release() {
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

# A folder for the PATH whose programs run in the release's folder, but with this machine's files and processes.
make_path() {
  local release=$1 program
  mkdir -p "$root/$release.path"
  for program in "${programs[@]}"; do
    cat >"$root/$release.path/${program##*/}" <<END
#!/bin/sh
exec unshare -m "$PWD/test/versions/inside.sh" "$root/$release" "$program" "\$@"
END
    chmod +x "$root/$release.path/${program##*/}"
  done
  # It needs nothing of its release, and its handlers need this machine's programs.
  ln -sf "$root/$release/usr/bin/serf" "$root/$release.path/serf"
}

for release in "${releases[@]}"; do make_release "$release" & done
wait
for release in "${releases[@]}"; do
  make_release "$release"
  make_path "$release"
done

# The mixed cluster waits for Serf nearly all the time, so it runs beside the proxies, on a loopback of its own.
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
