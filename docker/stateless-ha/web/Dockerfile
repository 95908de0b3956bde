ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends nginx-light && rm -rf /var/lib/apt/lists/*
COPY web/nginx.conf /etc/nginx/nginx.conf
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
USER www-data
EXPOSE 8080 7946/tcp 7946/udp
# SIGQUIT lets nginx finish in-flight requests. The node receives traffic once the HTTP check
# passes, and is drained before nginx stops.
ENTRYPOINT ["gossipd", "run", "-tag", "role=web", "-tag", "port=8080", "-check-http", ":8080/", "-check-fail-open", "-restart", "always", "-stop-signal", "QUIT", "--"]
CMD ["nginx"]
