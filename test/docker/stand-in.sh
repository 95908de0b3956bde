#!/bin/sh
# Usage: stand-in.sh IMAGE
#
# Builds a local substitute for a public base image from Debian and npm packages, under the same
# tag. This lets machines without access to an image registry test the Dockerfiles unmodified.
# Each has the official image's entrypoint, command, stop signal, user, working directory and log links.
# Requires root, docker and debootstrap, and npm for the node images.
set -eu

image=${1:?"usage: ${0##*/} debian:SUITE-slim|node:MAJOR-SUITE-slim|NAME:TAG"}
stand_ins=$(dirname "$0")/stand-ins
tmp_dir=$(mktemp -d)
trap 'rm -rf "$tmp_dir"' EXIT

case $image in
  debian:*-slim)
    suite=${image#debian:} suite=${suite%-slim}
    debootstrap --variant=minbase "$suite" "$tmp_dir/root" http://deb.debian.org/debian > "$tmp_dir/log" 2>&1 || {
      tail -n 20 "$tmp_dir/log" >&2
      exit 1
    }
    root=$tmp_dir/root
    # Remove the files that the official slim image also omits.
    rm -rf "$root"/var/cache/apt/*.bin "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/* \
      "$root"/usr/share/man/* "$root"/usr/share/locale/* "$root"/usr/share/info/* \
      "$root"/var/log/* "$root"/var/cache/debconf/*-old
    find "$root/usr/share/doc" -type f ! -name copyright -delete
    printf 'path-exclude /usr/share/%s/*\n' doc man locale info > "$root/etc/dpkg/dpkg.cfg.d/slim"
    echo 'path-include /usr/share/doc/*/copyright' >> "$root/etc/dpkg/dpkg.cfg.d/slim"
    # Keep apt's caches out of derived images.
    printf 'Dir::Cache::%s "";\n' pkgcache srcpkgcache > "$root/etc/apt/apt.conf.d/slim"
    echo 'DPkg::Post-Invoke { "rm -f /var/cache/apt/archives/*.deb"; };' >> "$root/etc/apt/apt.conf.d/slim"
    # Prevent package scripts from starting services during a build.
    printf '#!/bin/sh\nexit 101\n' > "$root/usr/sbin/policy-rc.d"
    chmod +x "$root/usr/sbin/policy-rc.d"
    tar -C "$root" -c . | docker import --change 'CMD ["bash"]' - "$image" > /dev/null
    ;;
  node:*-slim)
    version=${image#node:} major=${version%%-*} suite=${version#*-}
    arch=$(node -p 'process.arch')
    docker image inspect "debian:$suite" > /dev/null 2>&1 || "$0" "debian:$suite"
    (cd "$tmp_dir" && npm pack --silent "node-linux-$arch@$major" npm@11 > /dev/null)
    mkdir -p "$tmp_dir/npm"
    tar -C "$tmp_dir" -xzf "$tmp_dir/node-linux-$arch"-*.tgz package
    : >> "$tmp_dir/package/LICENSE"
    tar -C "$tmp_dir/npm" -xzf "$tmp_dir"/npm-*.tgz
    # Builds must trust the host's CA certificates, in case the registries are behind a TLS proxy.
    cp "${NODE_EXTRA_CA_CERTS:-/etc/ssl/certs/ca-certificates.crt}" "$tmp_dir/trusted.crt" 2> /dev/null ||
      : > "$tmp_dir/trusted.crt"
    cp "$stand_ins/entrypoint.sh" "$tmp_dir"
    cat > "$tmp_dir/Dockerfile" << 'END'
ARG BASE
FROM ${BASE}
COPY package/bin/node /usr/local/bin/node
COPY package/LICENSE /usr/local/LICENSE
COPY npm/package /usr/local/lib/node_modules/npm
COPY trusted.crt /etc/ssl/certs/trusted.crt
RUN apt-get update && apt-get install -y --no-install-recommends libatomic1 && rm -rf /var/lib/apt/lists/*
RUN ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm \
    && ln -s ../lib/node_modules/npm/bin/npx-cli.js /usr/local/bin/npx
ENV NODE_EXTRA_CA_CERTS=/etc/ssl/certs/trusted.crt MAIN_PROGRAM=node
COPY entrypoint.sh /usr/local/bin/docker-entrypoint.sh
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["node"]
END
    docker build --quiet --build-arg "BASE=debian:$suite" -t "$image" "$tmp_dir" > /dev/null
    ;;
  caddy:* | distroless:nodejs | haproxy:* | httpd:* | nginx:* | php:apache | php:fpm | python:*)
    name=${image%:*}
    [ "$name" != php ] || name=php-${image#*:}
    docker image inspect debian:trixie-slim > /dev/null 2>&1 || "$0" debian:trixie-slim
    docker build --quiet -t "$image" -f "$stand_ins/$name.Dockerfile" "$stand_ins" > /dev/null
    ;;
  *)
    echo "${0##*/}: cannot build a substitute for $image" >&2
    exit 2
    ;;
esac
echo "$image: built locally from packages"
