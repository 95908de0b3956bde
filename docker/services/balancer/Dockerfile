# HAProxy supervised by `gossipd run`, which also manages its routes and backends (see agent.json).
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat && rm -rf /var/lib/apt/lists/*
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
# The sample from handlers/lb/services, which the gossipd image contains.
COPY --from=gossipd /usr/local/lib/gossipd/node_modules/gossipd/handlers/lb/services/haproxy/haproxy.cfg /etc/haproxy/
COPY agent.json /etc/gossipd/agent.json
# gossipd runs as the haproxy user, so that it can write haproxy.cfg and use HAProxy's sockets.
RUN mkdir -p /run/haproxy /var/lib/gossipd && chown -R haproxy: /etc/haproxy /run/haproxy /var/lib/gossipd
USER haproxy
ENV GOSSIPD_CONFIG=/etc/gossipd/agent.json
EXPOSE 80
# SIGUSR1 stops HAProxy gracefully; SIGTERM would abort in-flight requests.
CMD ["gossipd", "run", "-check-tcp", "80", "-stop-signal", "USR1", "--", \
     "haproxy", "-W", "-S", "/run/haproxy/master.sock", "-f", "/etc/haproxy/haproxy.cfg"]
