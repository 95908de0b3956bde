# Scrapes agents started with -http-addr. If Prometheus runs on another host, the agent must listen
# on an address that it can reach, such as -http-addr=10.0.0.5:7380.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # The alert rules and the dashboard select this job name.
  - job_name: gossipd
    static_configs:
      - targets:
          - 127.0.0.1:7380
    # To discover targets from the cluster, use the file written by targets.sh instead (see
    # docs/guides/monitoring.md):
    # file_sd_configs:
    #   - files: [/etc/prometheus/gossipd/*.json]
