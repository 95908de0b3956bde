ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat && rm -rf /var/lib/apt/lists/*
RUN apt-get update && apt-get install -y --no-install-recommends iproute2 iputils-arping && rm -rf /var/lib/apt/lists/*
COPY haproxy.cfg /etc/haproxy/haproxy.cfg
COPY elected/lb.json /etc/gossipd/lb.json
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
RUN mkdir -p /run/haproxy
EXPOSE 8080 7946/tcp 7946/udp
# SIGUSR1 lets HAProxy finish in-flight requests.
ENTRYPOINT ["gossipd", "run", "-lb", "/etc/gossipd/lb.json", "-tag", "role=balancer", "-restart", "always", "-stop-signal", "USR1", "--"]
CMD ["haproxy", "-W", "-db", "-S", "/run/haproxy/master.sock,mode,600", "-f", "/etc/haproxy/haproxy.cfg"]
