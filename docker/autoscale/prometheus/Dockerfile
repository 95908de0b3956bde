# Debian's Prometheus. The controller tells it whom to ask, as the controller is a member and knows the others.
FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends prometheus && rm -rf /var/lib/apt/lists/*
COPY prometheus/prometheus.yml /etc/prometheus/prometheus.yml
RUN chown -R prometheus: /var/lib/prometheus
USER prometheus
EXPOSE 9090
CMD ["prometheus", "--config.file=/etc/prometheus/prometheus.yml", \
     "--storage.tsdb.path=/var/lib/prometheus/metrics2", "--storage.tsdb.retention.time=2d", "--log.level=warn"]
