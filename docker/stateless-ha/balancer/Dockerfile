ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat && rm -rf /var/lib/apt/lists/*
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 keepalived && rm -rf /var/lib/apt/lists/*
COPY haproxy.cfg /etc/haproxy/haproxy.cfg
COPY balancer/lb.json balancer/keepalived.conf balancer/check-haproxy.sh balancer/start.sh /etc/gossipd/
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
RUN mkdir -p /run/haproxy /run/gossipd
EXPOSE 8080 7946/tcp 7946/udp
ENTRYPOINT ["/etc/gossipd/start.sh"]
