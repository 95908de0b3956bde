# shellcheck shell=bash
# Installs the packages of newer Debian releases. Each release is bootstrapped into a chroot that is
# cached in GOSSIPD_VERSIONS_DIR. Source this file from the root of the checkout.

root=${GOSSIPD_VERSIONS_DIR:-/var/cache/gossipd-versions}
programs=(/usr/sbin/haproxy /usr/sbin/nginx /usr/sbin/keepalived)

# Bootstraps into a temporary directory, so that an interrupted run is not mistaken for a complete
# one.
bootstrap_release() {
  local release=$1 include
  [ -f "$root/$release/usr/lib/nginx/modules/ngx_stream_module.so" ] && return
  include=$(printf '%s,' haproxy nginx-light libnginx-mod-stream keepalived serf socat)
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
