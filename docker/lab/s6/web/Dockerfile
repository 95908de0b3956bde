# A web server and the agent, supervised by s6.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM node:26-bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends s6 && rm -rf /var/lib/apt/lists/*
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY web/server.js /app/server.mjs
COPY s6/stop-in-order.sh /services/.s6-svscan/SIGTERM
COPY s6/web/services /services
RUN chown -R nobody: /services
USER nobody
EXPOSE 3000
CMD ["s6-svscan", "/services"]
