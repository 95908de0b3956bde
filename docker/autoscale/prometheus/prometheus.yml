global:
  scrape_interval: 5s
  evaluation_interval: 15s

scrape_configs:
  # Scrape all alive members. Prometheus keeps the last target list while the controller is down.
  - job_name: gossipd
    http_sd_configs:
      - url: http://controller:8000/targets
        refresh_interval: 5s
  - job_name: balancer
    # Keep only the metrics that the dashboard uses.
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: haproxy_(backend|server)_(status|active_servers|current_sessions|current_queue|http_requests_total|http_responses_total|response_time_average_seconds|total_time_average_seconds)
        action: keep
    static_configs:
      - targets: ["balancer:8406"]
  - job_name: autoscale
    static_configs:
      - targets: ["controller:8000"]
