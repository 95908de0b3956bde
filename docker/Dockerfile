# Builds the gossipd image:
#
#   docker build -t gossipd -f docker/Dockerfile .
#
# Use it as a base image, or copy gossipd into any glibc-based image (such as Debian or Ubuntu):
#
#   FROM gossipd
#   COPY --from=gossipd /usr/local /usr/local
#
# gossipd is installed in /usr/local/lib/gossipd with a private Node.js runtime, so it neither needs
# nor conflicts with the application's Node.js. Licences are in /usr/local/lib/gossipd/licences.
#
# Given the same sources and base image, the build is reproducible except for the V8 code cache:
# packages come from the lock file, and all file timestamps are set to SOURCE_DATE_EPOCH.

FROM node:24-bookworm-slim AS build
RUN apt-get update \
    && apt-get install -y --no-install-recommends binutils \
    && cd /tmp && apt-get download tini && dpkg-deb -x tini_*.deb tini \
    && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY tsconfig*.json README.md LICENSE ./
COPY scripts/build scripts/build
COPY bin bin
COPY handlers handlers
COPY docker/monitoring docker/monitoring
COPY src src
RUN npm run --silent prepare
# Install the package and its dependencies as npm would, so that image scanners find them. The only optional
# dependency is a native add-on of msgpackr, which gossipd never loads. Tests, type declarations and source maps
# of dependencies are not used at run time.
RUN npm pack --ignore-scripts --silent --pack-destination /tmp \
    && npm ci --omit=dev --omit=optional --ignore-scripts --silent \
    && find node_modules -type d -name test -prune -exec rm -r {} + \
    && find node_modules -type f \( -name '*.map' -o -name '*.d.ts' -o -name '*.d.[cm]ts' \) -delete \
    && rm -f node_modules/.package-lock.json \
    && mkdir -p /out/bin /out/lib/gossipd/licences node_modules/gossipd \
    && tar -xzf /tmp/gossipd-*.tgz --strip-components=1 -C node_modules/gossipd \
    && mv node_modules /out/lib/gossipd/ \
    && cp /tmp/tini/usr/bin/tini-static /out/lib/gossipd/tini \
    && cp /tmp/tini/usr/share/doc/tini/copyright /out/lib/gossipd/licences/tini \
    && cp LICENSE /out/lib/gossipd/licences/gossipd \
    && (cp /usr/local/LICENSE /out/lib/gossipd/licences/node || true) \
    && strip -o /out/lib/gossipd/node /usr/local/bin/node
COPY docker/image/gossipd.sh /out/bin/gossipd
COPY docker/image/start.cjs /out/lib/gossipd/
COPY docker/image/compile.sh ./
# Generate the V8 code cache at build time to speed up start-up.
ARG SOURCE_DATE_EPOCH=0
RUN cp -a /out/. /usr/local/ \
    && ./compile.sh \
    && cp -a /usr/local/lib/gossipd/. /out/lib/gossipd/ \
    && find /out -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +

FROM debian:bookworm-slim
LABEL org.opencontainers.image.title="gossipd" \
      org.opencontainers.image.description="Serf for Node.js: membership, failure detection and load balancer reconciliation" \
      org.opencontainers.image.licenses="MIT"
COPY --from=build /out /usr/local
# The user is numeric so that Kubernetes can verify runAsNonRoot. Keep persistent state
# (`-snapshot`, `-keyring-file`, `-tags-file`) in /var/lib/gossipd.
RUN echo 'gossipd:x:7946:7946::/var/lib/gossipd:/usr/sbin/nologin' >> /etc/passwd \
    && echo 'gossipd:x:7946:' >> /etc/group \
    && install -d -o 7946 -g 7946 /var/lib/gossipd
USER 7946:7946
EXPOSE 7946/tcp 7946/udp
# COPY --from does not carry over the health check. Repeat this line in images that copy gossipd.
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["gossipd", "health"]
ENTRYPOINT ["gossipd"]
CMD ["agent"]
