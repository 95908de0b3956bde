# A web server supervised by `gossipd run`. Only the COPY --from and CMD lines are specific to
# gossipd.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM node:26-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY web/server.js /app/server.mjs
USER nobody
EXPOSE 3000
CMD ["gossipd", "run", "--", "node", "/app/server.mjs"]
