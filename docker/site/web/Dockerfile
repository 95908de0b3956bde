FROM node:24-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd

WORKDIR /app
COPY --chown=nobody . .
RUN if [ -f package.json ]; then npm ci --omit=dev; fi

# The application's port appears in both lines. The check runs every second, so its path must be cheap.
ENV GOSSIPD_TAGS=role=web,port=8080
ENV GOSSIPD_CHECK_HTTP=8080/health GOSSIPD_CHECK_FAIL_OPEN=true
# Only the main process gets SIGTERM. If it has workers, it must stop them and wait for them.
ENV GOSSIPD_STOP_MAIN_ONLY=true
USER nobody
STOPSIGNAL SIGTERM
# nice and choom keep a busy application from starving the agent of CPU time or memory.
ENTRYPOINT ["gossipd", "run", "--", "nice", "-n", "19", "choom", "-n", "500", "--"]
# Start the server directly. "npm start" and shells do not pass the stop signal on.
CMD ["node", "server.js"]
