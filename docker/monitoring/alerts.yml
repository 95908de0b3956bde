# Prometheus alerting rules for gossipd. Cluster alerts fire once per job, others once per agent.
# Severity `page` needs immediate attention; `ticket` can wait for working hours.
groups:
  - name: gossipd-cluster
    rules:
      - alert: GossipdMemberFailed
        expr: max by (job) (gossipd_members{status="failed"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $value }} member(s) of {{ $labels.job }} failed"
          description: "List them with `gossipd members -status=failed` and inspect one with `gossipd why NODE`. Remove a member that will not return with `gossipd force-leave -prune NODE`."

      - alert: GossipdViewsDiffer
        expr: |
          max by (job) (gossipd_members{status="alive"} and on (job, instance) gossipd_joined == 1)
            - min by (job) (gossipd_members{status="alive"} and on (job, instance) gossipd_joined == 1) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Agents of {{ $labels.job }} disagree on the number of alive members by up to {{ $value }}"
          description: "The cluster is partitioned, or some agents cannot reach each other. `gossipd members -agree` lists the agents that disagree."

      - alert: GossipdMembersFlap
        expr: max by (job) (increase(gossipd_member_changes_total{change="flap"}[30m])) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Members of {{ $labels.job }} are flapping"
          description: "Members failed and quickly rejoined more than 3 times in 30 minutes. Use `gossipd why NODE` to distinguish a network problem from a stalled process."

      - alert: GossipdNameConflict
        expr: max by (job) (increase(gossipd_name_conflicts_total[10m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Two nodes of {{ $labels.job }} have the same name"
          description: "The agent logs show the name and both addresses. Give one of the nodes a different -node name."

  - name: gossipd-agent
    rules:
      - alert: GossipdDown
        expr: up{job="gossipd"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The agent is not running, or Prometheus cannot reach its -http-addr."

      - alert: GossipdIsolated
        expr: gossipd_isolated == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot reach any other member"
          description: "Its network is down, a firewall blocks its UDP and TCP traffic, or its encryption key is wrong. Run `gossipd doctor` to find the cause."

      - alert: GossipdNotJoined
        expr: gossipd_joined == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has not joined the cluster"
          description: "Its handlers and balancers are waiting for the join. Run `gossipd doctor` to test each address in retry_join and start_join."

      - alert: GossipdUnhealthy
        expr: avg_over_time(gossipd_health_score[5m]) > 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has degraded local health (score {{ $value | humanize }})"
          description: "Its probes are timing out or it responds too late. Check the host for CPU load and packet loss."

      - alert: GossipdWronglySuspected
        expr: increase(gossipd_refutations_total[15m]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is repeatedly suspected although it is alive"
          description: "Its acks do not reach other members in time. `gossipd why NODE` shows which members suspected it and why."

      - alert: GossipdUdpBlocked
        expr: sum by (job, instance) (increase(gossipd_probe_troubles_total{outcome="tcp"}[15m])) > 3
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reaches members over TCP but not UDP"
          description: "A firewall is blocking UDP. Failure detection still works, but gossip propagates slowly."

      - alert: GossipdWrongKey
        expr: increase(gossipd_decode_failures_total{reason=~"encryption|label"}[5m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} receives gossip that it cannot decrypt"
          description: "A peer uses a different key, no key, or another cluster's label. `gossipd keys -list` shows the keys in use."

      - alert: GossipdEventLoopSlow
        expr: gossipd_event_loop_delay_seconds{percentile="99"} > 0.2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has an event loop delay of {{ $value | humanizeDuration }} (p99)"
          description: "The agent is not getting enough CPU time."

      - alert: GossipdStalled
        expr: sum by (job, instance) (increase(gossipd_stalls_total{how=~"paused|busy"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} stalled"
          description: "The process or its host was paused or starved of CPU. Other members may have marked it as failed."

      - alert: GossipdQueueFull
        expr: gossipd_queue_depth > 1000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} messages are waiting in queue {{ $labels.queue }} on {{ $labels.instance }}"
          description: "User events or queries are being sent faster than gossip can deliver them."

  - name: gossipd-handlers
    rules:
      - alert: GossipdHandlerFailing
        expr: gossipd_handler_failing == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Handler {{ $labels.script }} on {{ $labels.instance }} is failing"
          description: "Check its output with `gossipd handlers log`. After fixing it, replay the missed events with `gossipd handlers rerun`."

      - alert: GossipdHandlerGaveUp
        expr: increase(gossipd_handler_given_up_total[15m]) > 0
        labels: { severity: page }
        annotations:
          summary: "Handler {{ $labels.script }} on {{ $labels.instance }} exhausted its retries for an event"
          description: "Check its output with `gossipd handlers log`, then replay the event with `gossipd handlers rerun`."

      - alert: GossipdHandlerBehind
        expr: gossipd_handler_waiting > 0 and gossipd_handler_running == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "Handler {{ $labels.script }} on {{ $labels.instance }} has a backlog of {{ $value }} members or messages"
          description: "The handler is too slow for the event rate, or is hung. Set -handler-timeout to terminate hung handlers."

      - alert: GossipdEventsLost
        expr: sum by (job, instance) (increase(gossipd_handler_events_lost_total[15m])) > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} dropped handler events"
          description: "The queue of a slow handler overflowed."

  - name: gossipd-balancer
    rules:
      - alert: GossipdBalancerNotInStep
        expr: gossipd_balancer_in_step == 0 unless on (job, instance, balancer) gossipd_balancer_condition{condition=~"paused|warming up"} == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Balancer {{ $labels.balancer }} on {{ $labels.instance }} is out of sync with the cluster"
          description: "`gossipd lb status` shows the reason, including any error from the proxy."

      - alert: GossipdBalancerRefused
        expr: increase(gossipd_balancer_refusals_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "The proxy rejected the config of balancer {{ $labels.balancer }} on {{ $labels.instance }}"
          description: "The last valid config is still active. `gossipd lb status` shows the validation error."

      - alert: GossipdBalancerRolledBack
        expr: increase(gossipd_balancer_rollbacks_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "A reload of balancer {{ $labels.balancer }} on {{ $labels.instance }} failed and was rolled back"
          description: "The last valid config is still active. `gossipd lb status` shows the reason."

      - alert: GossipdPoolEmpty
        expr: sum by (job, instance, balancer, pool) (gossipd_balancer_servers_served{state="ready"}) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Pool {{ $labels.pool }} of balancer {{ $labels.balancer }} on {{ $labels.instance }} has no ready servers"
          description: "`gossipd lb status` shows why each server is out of rotation."

      - alert: GossipdServiceDown
        expr: gossipd_balancer_services{state=~"down|unverified"} > 0 unless on (job, instance, balancer, pool) gossipd_balancer_servers_served{state="ready"} == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "A service in pool {{ $labels.pool }} of balancer {{ $labels.balancer }} on {{ $labels.instance }} has no working server"
          description: "One role has lost its last server, or no server in rotation is known to work. `gossipd doctor` on the balancer shows the cause."

      - alert: GossipdServiceUnused
        expr: gossipd_balancer_services{state="unused"} > 0 unless on (job, instance, balancer, pool) gossipd_balancer_servers_served{state="ready"} == 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "A service in pool {{ $labels.pool }} of balancer {{ $labels.balancer }} on {{ $labels.instance }} has had no server since the agent started"
          description: "It may have been down before the agent restarted. `gossipd lb status` shows the cause. Remove a retired role from the selector."

      - alert: GossipdUsingFailingServers
        expr: gossipd_balancer_servers_failing{admission="ready"} > 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Pool {{ $labels.pool }} of balancer {{ $labels.balancer }} on {{ $labels.instance }} uses {{ $value }} failing server(s) as a last resort"
          description: "No server passes its readiness checks. Look for a shared cause, such as the database. `gossipd doctor` on the balancer shows each check's error."

      - alert: GossipdServersDegraded
        expr: sum by (job, instance, balancer, pool) (gossipd_balancer_servers_degraded > 0 or gossipd_balancer_servers_failing{admission!="ready"} > 0)
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Pool {{ $labels.pool }} of balancer {{ $labels.balancer }} on {{ $labels.instance }} has slow or failing servers"
          description: "`gossipd lb status` shows which they are, and whether they are in rotation."

      - alert: GossipdServersMissing
        expr: gossipd_balancer_servers_missing > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} healthy member(s) of pool {{ $labels.pool }} of balancer {{ $labels.balancer }} are out of rotation"
          description: "They fail the proxy's health check, or the proxy has not been updated yet. Run `gossipd lb status` for details."

      - alert: GossipdBalancerPaused
        expr: gossipd_balancer_condition{condition="paused"} == 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Balancer {{ $labels.balancer }} on {{ $labels.instance }} has been paused for over an hour"
          description: "Resume it with `gossipd lb resume`."

      - alert: GossipdBalancerDrifts
        expr: increase(gossipd_balancer_drift_total[1h]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "The proxy of balancer {{ $labels.balancer }} on {{ $labels.instance }} keeps drifting from the desired state"
          description: "Drift was corrected more than 3 times in an hour. Another tool is writing to the same config file or socket."

      - alert: GossipdReloadsOften
        expr: increase(gossipd_balancer_reloads_total[10m]) > 20
        labels: { severity: ticket }
        annotations:
          summary: "The proxy of balancer {{ $labels.balancer }} on {{ $labels.instance }} is reloading too often"
          description: "Use server slots to add servers without a reload, and flap damping for unstable members."
