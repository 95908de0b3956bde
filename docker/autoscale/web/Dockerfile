# A web server supervised by `gossipd run`. The controller starts and stops these containers.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM node:26-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY web/server.js /app/server.mjs
USER nobody
ENV GOSSIPD_TAGS=role=web GOSSIPD_HTTP_ADDR=0.0.0.0:7380 GOSSIPD_RESTART=on-failure
ENV GOSSIPD_CHECK_HTTP=8080/healthz GOSSIPD_CHECK_FAIL_OPEN=true
EXPOSE 8080
CMD ["gossipd", "run", "--", "node", "/app/server.mjs"]
