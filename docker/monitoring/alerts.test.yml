# Checks that each alert fires when it should, and not otherwise.
# Usage: promtool test rules alerts.test.yml
rule_files:
  - alerts.yml

evaluation_interval: 30s

tests:
  - name: a healthy cluster fires no alerts
    interval: 30s
    input_series:
      - { series: 'up{job="gossipd", instance="a"}', values: "1x60" }
      - { series: 'gossipd_members{job="gossipd", instance="a", status="alive"}', values: "3x60" }
      - { series: 'gossipd_members{job="gossipd", instance="b", status="alive"}', values: "3x60" }
      - { series: 'gossipd_members{job="gossipd", instance="a", status="failed"}', values: "0x60" }
      - { series: 'gossipd_members{job="gossipd", instance="a", status="left"}', values: "5x60" }
      - { series: 'gossipd_joined{job="gossipd", instance="a"}', values: "1x60" }
      - { series: 'gossipd_joined{job="gossipd", instance="b"}', values: "1x60" }
      - { series: 'gossipd_isolated{job="gossipd", instance="a"}', values: "0x60" }
      - { series: 'gossipd_health_score{job="gossipd", instance="a"}', values: "0x60" }
      - { series: 'gossipd_refutations_total{job="gossipd", instance="a"}', values: "0x30 1x30" }
      - { series: 'gossipd_handler_failing{job="gossipd", instance="a", script="h"}', values: "0x60" }
      - { series: 'gossipd_balancer_in_step{job="gossipd", instance="a", balancer="edge"}', values: "1x60" }
      - { series: 'gossipd_balancer_condition{job="gossipd", instance="a", balancer="edge", condition="in step"}', values: "1x60" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="web", state="ready"}', values: "2x60" }
      - { series: 'gossipd_balancer_servers_missing{job="gossipd", instance="a", balancer="edge", pool="web"}', values: "0x60" }
    promql_expr_test:
      - { expr: "count(ALERTS) or vector(0)", eval_time: 20m, exp_samples: [{ labels: "{}", value: 0 }] }

  - name: a failed member fires one alert per cluster, unless it recovers quickly
    interval: 30s
    input_series:
      - { series: 'gossipd_members{job="gossipd", instance="a", status="failed"}', values: "0x9 1 0x9 1x20" }
      - { series: 'gossipd_members{job="gossipd", instance="b", status="failed"}', values: "0x9 1 0x9 1x20" }
    alert_rule_test:
      - { alertname: GossipdMemberFailed, eval_time: 5m30s, exp_alerts: [] }
      - alertname: GossipdMemberFailed
        eval_time: 13m
        exp_alerts:
          - exp_labels: { severity: page, job: gossipd }
            exp_annotations:
              summary: 1 member(s) of gossipd failed
              description: "List them with `gossipd members -status=failed` and inspect one with `gossipd why NODE`. Remove a member that will not return with `gossipd force-leave -prune NODE`."

  - name: a partition fires an alert, and an agent that has not joined does not count as one
    interval: 30s
    input_series:
      - { series: 'gossipd_members{job="gossipd", instance="a", status="alive"}', values: "3x40" }
      - { series: 'gossipd_members{job="gossipd", instance="b", status="alive"}', values: "1x40" }
      - { series: 'gossipd_joined{job="gossipd", instance="a"}', values: "1x40" }
      - { series: 'gossipd_joined{job="gossipd", instance="b"}', values: "0x19 1x20" }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="GossipdViewsDiffer"}) or vector(0)', eval_time: 9m, exp_samples: [{ labels: "{}", value: 0 }] }
      - { expr: 'count(ALERTS{alertname="GossipdViewsDiffer", alertstate="firing"})', eval_time: 16m, exp_samples: [{ labels: "{}", value: 1 }] }
      - { expr: 'count(ALERTS{alertname="GossipdNotJoined", alertstate="firing"})', eval_time: 6m, exp_samples: [{ labels: "{}", value: 1 }] }

  - name: an agent that is down, isolated, slow or misconfigured fires an alert
    interval: 30s
    input_series:
      - { series: 'up{job="gossipd", instance="gone"}', values: "1x4 0x60" }
      - { series: 'up{job="other", instance="gone"}', values: "0x60" }
      - { series: 'gossipd_isolated{job="gossipd", instance="alone"}', values: "0x4 1x60" }
      - { series: 'gossipd_health_score{job="gossipd", instance="slow"}', values: "4x60" }
      - { series: 'gossipd_event_loop_delay_seconds{job="gossipd", instance="slow", percentile="99"}', values: "0.5x60" }
      - { series: 'gossipd_event_loop_delay_seconds{job="gossipd", instance="slow", percentile="100"}', values: "9x60" }
      - { series: 'gossipd_refutations_total{job="gossipd", instance="slow"}', values: "0+1x60" }
      - { series: 'gossipd_stalls_total{job="gossipd", instance="slow", how="paused"}', values: "0x30 1x30" }
      - { series: 'gossipd_stalls_total{job="gossipd", instance="slept", how="clock"}', values: "0x30 1x30" }
      - { series: 'gossipd_probe_troubles_total{job="gossipd", instance="walled", outcome="tcp"}', values: "0+1x60" }
      - { series: 'gossipd_probe_troubles_total{job="gossipd", instance="lossy", outcome="helped"}', values: "0+1x60" }
      - { series: 'gossipd_decode_failures_total{job="gossipd", instance="locked", reason="encryption"}', values: "0+5x60" }
      - { series: 'gossipd_decode_failures_total{job="gossipd", instance="noisy", reason="type"}', values: "0+5x60" }
      - { series: 'gossipd_queue_depth{job="gossipd", instance="full", queue="event"}', values: "2000x60" }
      - { series: 'gossipd_member_changes_total{job="gossipd", instance="slow", change="flap"}', values: "0+1x60" }
      - { series: 'gossipd_name_conflicts_total{job="gossipd", instance="slow"}', values: "0+1x60" }
    promql_expr_test:
      - expr: sum by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="GossipdDown", instance="gone"}', value: 1 }
          - { labels: '{alertname="GossipdIsolated", instance="alone"}', value: 1 }
          - { labels: '{alertname="GossipdUnhealthy", instance="slow"}', value: 1 }
          - { labels: '{alertname="GossipdEventLoopSlow", instance="slow"}', value: 1 }
          - { labels: '{alertname="GossipdWronglySuspected", instance="slow"}', value: 1 }
          - { labels: '{alertname="GossipdStalled", instance="slow"}', value: 1 }
          - { labels: '{alertname="GossipdUdpBlocked", instance="walled"}', value: 1 }
          - { labels: '{alertname="GossipdWrongKey", instance="locked"}', value: 1 }
          - { labels: '{alertname="GossipdQueueFull", instance="full"}', value: 1 }
          - { labels: '{alertname="GossipdMembersFlap"}', value: 1 }
          - { labels: '{alertname="GossipdNameConflict"}', value: 1 }

  - name: handlers that fail, hang or lose events fire alerts
    interval: 30s
    input_series:
      - { series: 'gossipd_handler_failing{job="gossipd", instance="a", script="fails"}', values: "1x60" }
      - { series: 'gossipd_handler_failing{job="gossipd", instance="a", script="recovers"}', values: "1x4 0x60" }
      - { series: 'gossipd_handler_given_up_total{job="gossipd", instance="a", script="fails"}', values: "0x20 1x40" }
      - { series: 'gossipd_handler_waiting{job="gossipd", instance="a", script="hangs"}', values: "7x60" }
      - { series: 'gossipd_handler_running{job="gossipd", instance="a", script="hangs"}', values: "1x60" }
      - { series: 'gossipd_handler_events_lost_total{job="gossipd", instance="a", reason="dropped"}', values: "0x20 9x40" }
    promql_expr_test:
      - expr: sum by (alertname, script) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - { labels: '{alertname="GossipdHandlerFailing", script="fails"}', value: 1 }
          - { labels: '{alertname="GossipdHandlerGaveUp", script="fails"}', value: 1 }
          - { labels: '{alertname="GossipdHandlerBehind", script="hangs"}', value: 1 }
          - { labels: '{alertname="GossipdEventsLost"}', value: 1 }

  - name: an out-of-sync balancer fires an alert, unless it is paused or warming up
    interval: 30s
    input_series:
      - { series: 'gossipd_balancer_in_step{job="gossipd", instance="a", balancer="stuck"}', values: "0x150" }
      - { series: 'gossipd_balancer_condition{job="gossipd", instance="a", balancer="stuck", condition="failed"}', values: "1x150" }
      - { series: 'gossipd_balancer_in_step{job="gossipd", instance="a", balancer="held"}', values: "0x150" }
      - { series: 'gossipd_balancer_condition{job="gossipd", instance="a", balancer="held", condition="paused"}', values: "1x150" }
      - { series: 'gossipd_balancer_refusals_total{job="gossipd", instance="a", balancer="stuck"}', values: "0+1x150" }
      - { series: 'gossipd_balancer_rollbacks_total{job="gossipd", instance="a", balancer="stuck"}', values: "0+1x150" }
      - { series: 'gossipd_balancer_drift_total{job="gossipd", instance="a", balancer="stuck"}', values: "0+1x150" }
      - { series: 'gossipd_balancer_reloads_total{job="gossipd", instance="a", balancer="stuck"}', values: "0+4x150" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="stuck", pool="web", state="ready"}', values: "0x150" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="stuck", pool="api", state="ready"}', values: "1x150" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="stuck", pool="api", state="down"}', values: "0x150" }
      - { series: 'gossipd_balancer_servers_missing{job="gossipd", instance="a", balancer="stuck", pool="web"}', values: "2x150" }
    promql_expr_test:
      - expr: sum by (alertname, balancer, pool) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="GossipdBalancerNotInStep", balancer="stuck"}', value: 1 }
          - { labels: '{alertname="GossipdBalancerPaused", balancer="held"}', value: 1 }
          - { labels: '{alertname="GossipdBalancerRefused", balancer="stuck"}', value: 1 }
          - { labels: '{alertname="GossipdBalancerRolledBack", balancer="stuck"}', value: 1 }
          - { labels: '{alertname="GossipdBalancerDrifts", balancer="stuck"}', value: 1 }
          - { labels: '{alertname="GossipdReloadsOften", balancer="stuck"}', value: 1 }
          - { labels: '{alertname="GossipdPoolEmpty", balancer="stuck", pool="web"}', value: 1 }
          - { labels: '{alertname="GossipdServersMissing", balancer="stuck", pool="web"}', value: 1 }

  - name: a service without a working server and degraded servers fire alerts, unless they recover
    interval: 30s
    input_series:
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="roles", state="down"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="roles", state="ready"}', values: "2x30" }
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="loopback", state="unverified"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="loopback", state="ready"}', values: "1x30" }
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="empty", state="down"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="empty", state="ready"}', values: "0x30" }
      - { series: 'gossipd_balancer_servers_failing{job="gossipd", instance="a", balancer="edge", pool="stalled", admission="ready"}', values: "2x30" }
      - { series: 'gossipd_balancer_servers_failing{job="gossipd", instance="a", balancer="edge", pool="one-failing", admission="drain"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_degraded{job="gossipd", instance="a", balancer="edge", pool="one-failing", admission="drain"}', values: "0x30" }
      - { series: 'gossipd_balancer_servers_degraded{job="gossipd", instance="a", balancer="edge", pool="slow", admission="ready"}', values: "3x30" }
      - { series: 'gossipd_balancer_servers_degraded{job="gossipd", instance="a", balancer="edge", pool="recovers", admission="ready"}', values: "3x4 0x26" }
    promql_expr_test:
      - expr: sum by (alertname, pool) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="GossipdServiceDown", pool="roles"}', value: 1 }
          - { labels: '{alertname="GossipdServiceDown", pool="loopback"}', value: 1 }
          - { labels: '{alertname="GossipdPoolEmpty", pool="empty"}', value: 1 }
          - { labels: '{alertname="GossipdUsingFailingServers", pool="stalled"}', value: 1 }
          - { labels: '{alertname="GossipdServersDegraded", pool="one-failing"}', value: 1 }
          - { labels: '{alertname="GossipdServersDegraded", pool="slow"}', value: 1 }

  - name: a service that stays unused for five minutes fires an alert, unless its whole pool is empty
    interval: 30s
    input_series:
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="roles", state="unused"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="roles", state="ready"}', values: "2x30" }
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="starting", state="unused"}', values: "0x3 1x27" }
      - { series: 'gossipd_balancer_services{job="gossipd", instance="a", balancer="edge", pool="empty", state="unused"}', values: "1x30" }
      - { series: 'gossipd_balancer_servers_served{job="gossipd", instance="a", balancer="edge", pool="empty", state="ready"}', values: "0x30" }
    promql_expr_test:
      - expr: sum by (alertname, pool) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="GossipdServiceUnused", pool="roles"}', value: 1 }
          - { labels: '{alertname="GossipdPoolEmpty", pool="empty"}', value: 1 }
