FROM node:26-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd

WORKDIR /app
COPY --chown=nobody . .
RUN if [ -f package.json ]; then npm ci --omit=dev; fi

# The application's port appears in both lines. The check runs every second, so its path must be cheap.
ENV GOSSIPD_TAGS=role=web,port=8080
ENV GOSSIPD_CHECK_HTTP=8080/health GOSSIPD_CHECK_FAIL_OPEN=true
USER nobody
# nice keeps a busy application from starving the agent of CPU time.
ENTRYPOINT ["gossipd", "run", "--", "nice", "-n", "19"]
CMD ["node", "server.js"]
