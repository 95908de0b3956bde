FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY --from=gossipd /usr/local/lib/gossipd/node_modules/gossipd/handlers/reload-haproxy.sh /lb/
COPY --chown=haproxy:haproxy haproxy.cfg start.sh update.sh /lb/
RUN chmod +x /lb/start.sh /lb/update.sh
# The volume keeps the server list and the agent's snapshot, so a recreated container serves its first request.
WORKDIR /var/lib/gossipd
RUN echo 'backend web' >web.cfg && ln -s /lb/haproxy.cfg /lb/reload-haproxy.sh . && chown haproxy . web.cfg
VOLUME /var/lib/gossipd
USER haproxy
ENV LB_DIR=/var/lib/gossipd GOSSIPD_HANDLER_POOL=role=web GOSSIPD_SNAPSHOT_PATH=/var/lib/gossipd/snapshot
ENV GOSSIPD_EVENT_HANDLERS='["member-join,member-leave,member-failed=/lb/update.sh"]'
ENTRYPOINT ["/lb/start.sh"]
# -n is the limit on concurrent connections. HAProxy needs two open files for each.
CMD ["haproxy", "-W", "-n", "1900", "-f", "/lb", "-f", "/var/lib/gossipd/web.cfg", "-S", "/var/lib/gossipd/master.sock"]
