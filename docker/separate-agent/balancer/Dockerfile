FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy socat supervisor
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
WORKDIR /lb
COPY --from=gossipd /usr/local/lib/gossipd/node_modules/gossipd/handlers/reload-haproxy.sh .
COPY --chown=haproxy:haproxy haproxy.cfg supervisord.conf update.sh ./
RUN chmod +x update.sh && chown haproxy .
ENV LB_DIR=/lb GOSSIPD_HANDLER_POOL=role=web
ENV GOSSIPD_EVENT_HANDLERS='["member-join,member-leave,member-failed=/lb/update.sh"]'
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["gossipd", "health"]
USER haproxy
# The list starts empty, because Docker may have given the addresses of the last run to other containers.
CMD ["sh", "-c", "echo 'backend web' >web.cfg && exec supervisord -c supervisord.conf"]
