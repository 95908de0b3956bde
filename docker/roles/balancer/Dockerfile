# HAProxy supervised by `gossipd run`, which also manages its backend servers (see gossipd.json).
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat && rm -rf /var/lib/apt/lists/*
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY haproxy.cfg gossipd.json /etc/balancer/
# gossipd needs write access to update the managed blocks in haproxy.cfg.
RUN install -d -o haproxy -g haproxy /run/balancer /var/lib/gossipd \
    && chown -R haproxy:haproxy /etc/balancer
USER haproxy
EXPOSE 3000 5000 5001 8404 7946/tcp 7946/udp
ENTRYPOINT ["gossipd", "run", "-config-file", "/etc/balancer/gossipd.json", "--", \
    "haproxy", "-W", "-db", "-S", "/run/balancer/master.sock", "-f", "/etc/balancer/haproxy.cfg"]
