# The agent validates every change with `haproxy -c`. Building on the proxy's image gives it the same
# HAProxy version, and the same user for the shared files and sockets.
ARG GOSSIPD_IMAGE=gossipd
ARG HAPROXY_IMAGE=haproxy:lts
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM ${HAPROXY_IMAGE}
USER root
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
# The sample from handlers/lb, which the gossipd image contains.
COPY --from=gossipd /usr/local/lib/gossipd/node_modules/gossipd/handlers/lb/haproxy.cfg /etc/haproxy/
COPY agent.json /etc/gossipd/agent.json
RUN mkdir -p /run/haproxy /var/lib/gossipd && chown -R haproxy: /etc/haproxy /run/haproxy /var/lib/gossipd
USER haproxy
ENV GOSSIPD_CONFIG=/etc/gossipd/agent.json
# The base image stops its container with SIGUSR1, which is specific to HAProxy.
STOPSIGNAL SIGTERM
ENTRYPOINT ["gossipd"]
CMD ["agent"]
