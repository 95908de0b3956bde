FROM node:26-bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends supervisor
COPY --from=gossipd /usr/local/bin/gossipd /usr/local/bin/gossipd
COPY --from=gossipd /usr/local/lib/gossipd /usr/local/lib/gossipd
WORKDIR /app
COPY . .
ENV GOSSIPD_TAGS=role=web,port=8080
ENV GOSSIPD_CHECK_HTTP=8080/health GOSSIPD_CHECK_FAIL_OPEN=true
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s CMD ["gossipd", "health"]
STOPSIGNAL SIGTERM
USER nobody
ENTRYPOINT ["supervisord", "-c", "/app/supervisord.conf"]
