FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends haproxy \
    && groupmod --gid 99 haproxy && usermod --uid 99 --gid 99 haproxy \
    && rm -rf /var/lib/apt/lists/* /etc/haproxy /etc/default/haproxy /run/haproxy
COPY haproxy-entrypoint.sh /usr/local/bin/docker-entrypoint.sh
STOPSIGNAL SIGUSR1
USER haproxy
WORKDIR /var/lib/haproxy
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
