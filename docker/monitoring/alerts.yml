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
          summary: "{{ $value }} members of {{ $labels.job }} count as failed"
          description: "`gossipd members -status=failed` names them, `gossipd why NODE` says what was seen of each. One that never comes back: `gossipd force-leave NODE`."

      - alert: GossipdViewsDiffer
        expr: |
          max by (job) (gossipd_members{status="alive"} and on (job, instance) gossipd_joined == 1)
            - min by (job) (gossipd_members{status="alive"} and on (job, instance) gossipd_joined == 1) > 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "Agents of {{ $labels.job }} see up to {{ $value }} members more or less than others"
          description: "The cluster is split, or some cannot hear each other. `gossipd members -agree` names those that differ."

      - alert: GossipdMembersFlap
        expr: max by (job) (increase(gossipd_member_changes_total{change="flap"}[30m])) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Members of {{ $labels.job }} come and go"
          description: "Some failed and came back soon, several times in half an hour. `gossipd why NODE` tells a lost path from a process that stalls."

      - alert: GossipdNameConflict
        expr: max by (job) (increase(gossipd_name_conflicts_total[10m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "Two nodes of {{ $labels.job }} have one name"
          description: "The log of the agents names it and both addresses: give one of them another -node."

  - name: gossipd-agent
    rules:
      - alert: GossipdDown
        expr: up{job="gossipd"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: "The agent does not run, or its -http-addr cannot be reached from Prometheus."

      - alert: GossipdIsolated
        expr: gossipd_isolated == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} hears no other member"
          description: "There should be others: its network is gone, a firewall drops its UDP and TCP, or its key is another one. `gossipd doctor` looks for which."

      - alert: GossipdNotJoined
        expr: gossipd_joined == 0
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has not found the members that it is to join"
          description: "Its handlers and balancers wait for that. `gossipd doctor` tries each address of retry_join and start_join."

      - alert: GossipdUnhealthy
        expr: avg_over_time(gossipd_health_score[5m]) > 2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is slow to hear of others (health score {{ $value | humanize }})"
          description: "Its own probes go unanswered or it answers too late: its machine is busy or its network loses packets."

      - alert: GossipdWronglySuspected
        expr: increase(gossipd_refutations_total[15m]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is taken for failed again and again, and is not"
          description: "Others do not get its answers in time. `gossipd why` with its name says who accused it, and on what evidence."

      - alert: GossipdUdpBlocked
        expr: sum by (job, instance) (increase(gossipd_probe_troubles_total{outcome="tcp"}[15m])) > 3
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} reaches members over TCP and not over UDP"
          description: "A firewall lets only TCP through. Failures are still found, but news spread slowly."

      - alert: GossipdWrongKey
        expr: increase(gossipd_decode_failures_total{reason=~"encryption|label"}[5m]) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} gets gossip that it cannot open"
          description: "A peer sends with another key or without one, or for another cluster. `gossipd keys -list` says which members have which keys."

      - alert: GossipdEventLoopSlow
        expr: gossipd_event_loop_delay_seconds{percentile="99"} > 0.2
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} answers late: its timers are {{ $value | humanizeDuration }} behind"
          description: "Its machine has too little processor time for it."

      - alert: GossipdStalled
        expr: sum by (job, instance) (increase(gossipd_stalls_total{how=~"paused|busy"}[15m])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} did not run for a while"
          description: "Its process was stopped, its machine was, or it had no processor time: others may have taken it for failed."

      - alert: GossipdQueueFull
        expr: gossipd_queue_depth > 1000
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} messages wait in queue {{ $labels.queue }} of {{ $labels.instance }}"
          description: "More user events or queries are sent than gossip can spread."

  - name: gossipd-handlers
    rules:
      - alert: GossipdHandlerFailing
        expr: gossipd_handler_failing == 1
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "Handler {{ $labels.script }} of {{ $labels.instance }} failed"
          description: "`gossipd handlers log` shows its output. After a repair `gossipd handlers rerun` runs it again for what it missed."

      - alert: GossipdHandlerGaveUp
        expr: increase(gossipd_handler_given_up_total[15m]) > 0
        labels: { severity: page }
        annotations:
          summary: "Handler {{ $labels.script }} of {{ $labels.instance }} was given up on for an event"
          description: "It failed as often as it may be tried. `gossipd handlers log`, then `gossipd handlers rerun`."

      - alert: GossipdHandlerBehind
        expr: gossipd_handler_waiting > 0 and gossipd_handler_running == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} members or messages wait for handler {{ $labels.script }} of {{ $labels.instance }}"
          description: "It is slower than what happens, or it hangs: -handler-timeout ends one that does."

      - alert: GossipdEventsLost
        expr: sum by (job, instance) (increase(gossipd_handler_events_lost_total[15m])) > 0
        labels: { severity: page }
        annotations:
          summary: "Handlers of {{ $labels.instance }} were not told of some events"
          description: "More waited for a slow handler than there is room for."

  - name: gossipd-balancer
    rules:
      - alert: GossipdBalancerNotInStep
        expr: gossipd_balancer_in_step == 0 unless on (job, instance, balancer) gossipd_balancer_condition{condition=~"paused|warming up"} == 1
        for: 2m
        labels: { severity: page }
        annotations:
          summary: "Balancer {{ $labels.balancer }} of {{ $labels.instance }} does not serve what the members say"
          description: "`gossipd lb status` says why, in the words of the proxy."

      - alert: GossipdBalancerRefused
        expr: increase(gossipd_balancer_refusals_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "The proxy refuses the file of balancer {{ $labels.balancer }} of {{ $labels.instance }}"
          description: "The last good file is served. `gossipd lb status` has the words of the proxy's checker."

      - alert: GossipdBalancerRolledBack
        expr: increase(gossipd_balancer_rollbacks_total[10m]) > 0
        labels: { severity: page }
        annotations:
          summary: "A reload for balancer {{ $labels.balancer }} of {{ $labels.instance }} failed and was rolled back"
          description: "The last good file is served. `gossipd lb status` says why."

      - alert: GossipdPoolEmpty
        expr: sum by (job, instance, balancer, pool) (gossipd_balancer_servers_served{state="ready"}) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Pool {{ $labels.pool }} of balancer {{ $labels.balancer }} of {{ $labels.instance }} has no server that gets requests"
          description: "`gossipd lb status` shows each server and why it is out."

      - alert: GossipdServersMissing
        expr: gossipd_balancer_servers_missing > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $value }} servers of pool {{ $labels.pool }} of balancer {{ $labels.balancer }} get no requests although their members are well"
          description: "The proxy's own check fails them, or it was not changed yet. `gossipd lb status` shows which."

      - alert: GossipdBalancerPaused
        expr: gossipd_balancer_condition{condition="paused"} == 1
        for: 1h
        labels: { severity: ticket }
        annotations:
          summary: "Balancer {{ $labels.balancer }} of {{ $labels.instance }} is paused for an hour"
          description: "`gossipd lb resume` ends that."

      - alert: GossipdBalancerDrifts
        expr: increase(gossipd_balancer_drift_total[1h]) > 3
        labels: { severity: ticket }
        annotations:
          summary: "Another program changes the proxy of balancer {{ $labels.balancer }} of {{ $labels.instance }}"
          description: "It was put right several times in an hour. Another tool writes the same file or socket."

      - alert: GossipdReloadsOften
        expr: increase(gossipd_balancer_reloads_total[10m]) > 20
        labels: { severity: ticket }
        annotations:
          summary: "The proxy of balancer {{ $labels.balancer }} of {{ $labels.instance }} is reloaded all the time"
          description: "Slots let servers come without a reload; members that come and go can be damped."
