# shellcheck shell=bash
# Installs the packages of newer Debian releases. Each release is bootstrapped into a chroot that is
# cached in GOSSIPD_VERSIONS_DIR. Source this file from the root of the checkout.

root=${GOSSIPD_VERSIONS_DIR:-/var/cache/gossipd-versions}
programs=(/usr/sbin/haproxy /usr/sbin/nginx /usr/sbin/keepalived)

# bootstrap_tree NAME RELEASE PACKAGE...: creates $root/NAME unless it has all the packages. It
# bootstraps into a temporary directory, so that an interrupted run is not mistaken for a complete
# one.
bootstrap_tree() {
  local tree=$root/$1 release=$2 include
  shift 2
  dpkg-query --admindir="$tree/var/lib/dpkg" --status "$@" >/dev/null 2>&1 && return
  include=$(printf '%s,' "$@")
  mkdir -p "$root"
  rm -rf "$tree" "$tree.new"
  debootstrap --variant=minbase --include="${include%,}" "$release" "$tree.new" >"$tree.log" || {
    tail -5 "$tree.log" >&2
    return 1
  }
  mv "$tree.new" "$tree"
}

bootstrap_release() {
  bootstrap_tree "$1" "$1" haproxy nginx-light libnginx-mod-stream keepalived serf socat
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
