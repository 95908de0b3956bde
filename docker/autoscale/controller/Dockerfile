# The autoscaling controller. It uses the gossipd image's Node.js and imports gossipd as a library.
ARG GOSSIPD_IMAGE=gossipd
FROM ${GOSSIPD_IMAGE}
USER root
COPY controller/*.ts controller/package.json /app/
COPY autoscale.json /etc/autoscale/autoscale.json
# Cache the type-stripped and compiled code at build time. The controller then does not load the
# type stripper, which saves 18 MB of memory.
ENV NODE_COMPILE_CACHE=/app/.cache
RUN mkdir /app/node_modules && ln -s /usr/local/lib/gossipd/node_modules/gossipd /app/node_modules/gossipd \
    && /usr/local/lib/gossipd/node /app/main.ts -check /etc/autoscale/autoscale.json
EXPOSE 8000
ENTRYPOINT ["/usr/local/lib/gossipd/tini", "--", "/usr/local/lib/gossipd/node", "/app/main.ts"]
CMD ["/etc/autoscale/autoscale.json"]
