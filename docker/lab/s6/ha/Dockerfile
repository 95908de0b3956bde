# HAProxy and the agent, supervised by s6. Shell event handlers update HAProxy's server list.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat && rm -rf /var/lib/apt/lists/*
RUN apt-get update && apt-get install -y --no-install-recommends s6 && rm -rf /var/lib/apt/lists/*
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY ha/haproxy.cfg /etc/haproxy/haproxy.cfg
COPY s6/ha/handlers /handlers
COPY s6/stop-in-order.sh /services/.s6-svscan/SIGTERM
COPY s6/ha/services /services
RUN mkdir -p /run/haproxy /nodes && chown -R haproxy: /etc/haproxy /run/haproxy /nodes /services
USER haproxy
# Settings for the scripts in /handlers and the bundled handlers that they call.
ENV HANDLERS=/usr/local/lib/gossipd/node_modules/gossipd/handlers \
    BACKEND_PORT=3000 \
    HAPROXY_MASTER_SOCKET=/run/haproxy/master.sock
EXPOSE 8080 1936
CMD ["s6-svscan", "/services"]
