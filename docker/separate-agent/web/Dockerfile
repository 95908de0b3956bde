FROM node:26-bookworm-slim
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
WORKDIR /app
COPY . .
ENV GOSSIPD_TAGS=role=web,port=8080
ENV GOSSIPD_CHECK_HTTP=8080/health GOSSIPD_CHECK_FAIL_OPEN=true
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["gossipd", "health"]
# If the base image has another STOPSIGNAL, put its name in APP_STOP_SIGNAL, such as QUIT for nginx.
STOPSIGNAL SIGTERM
ENV APP_STOP_SIGNAL=TERM
USER nobody
ENTRYPOINT ["sh", "/app/entry.sh"]
CMD ["node", "server.js"]
