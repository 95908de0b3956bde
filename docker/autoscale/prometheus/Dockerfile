# Prometheus from Debian's package. It discovers its targets through the controller, which is a
# cluster member.
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends prometheus && rm -rf /var/lib/apt/lists/*
COPY prometheus/prometheus.yml /etc/prometheus/prometheus.yml
RUN chown -R prometheus: /var/lib/prometheus
USER prometheus
EXPOSE 9090
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", \
     "--storage.tsdb.path=/var/lib/prometheus/metrics2", "--storage.tsdb.retention.time=2d", "--log.level=warn"]
