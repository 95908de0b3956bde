# An image upload application, supervised by `gossipd run`. The application is unaware of gossipd.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE} AS gossipd

FROM node:26-bookworm-slim
WORKDIR /app
COPY package.json package-lock.json ./
RUN npm ci --omit=dev --no-audit --no-fund
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
COPY *.js page.html ./
RUN useradd --system --home-dir /nonexistent --shell /usr/sbin/nologin web
USER web
ENV NODE_ENV=production
EXPOSE 3000 7946/tcp 7946/udp
ENTRYPOINT ["gossipd", "run", "--", "node", "server.js"]
