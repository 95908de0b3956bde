# A cache server and its config files, supervised by `gossipd run`.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM node:26-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
RUN useradd --system --home-dir /nonexistent cache \
    && mkdir -p /opt/cache/bin /var/lib/cache/data /var/lib/cache/wal
COPY cache_server.js /opt/cache/bin/cache_server
COPY config /opt/cache/config
# Make the directories writable, so that the errors can be fixed from inside the container.
RUN chmod 755 /opt/cache/bin/cache_server && chown -R cache: /opt/cache /var/lib/cache
USER cache
# Keep the container running when the server exits, so that it can be inspected.
ENV GOSSIPD_RESTART=always
ENTRYPOINT ["gossipd", "run", "--"]
