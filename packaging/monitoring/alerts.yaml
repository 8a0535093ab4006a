# Prometheus alerting rules for baton. In prometheus.yml:  rule_files: [/etc/prometheus/baton-alerts.yaml]
# They expect the job name "baton" for all services: see docs/operations/logs.md.
# increase() sees nothing in a series that begins above 0. So "X > 0 unless X offset 10m" finds a fault before the first scrape.
groups:
  - name: baton
    rules:
      - alert: BatonServiceDown
        expr: up{job="baton"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Connections continue, but this service changes nothing. Read its log with `journalctl -u 'baton-*'`, and start it again."
      - alert: BatonUnhealthy
        expr: baton_health > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "baton is not healthy, as {{ $labels.instance }} reports"
          description: "Run `baton status` there, which says what to do."
      - alert: BatonFailing
        expr: baton_health == 2
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "baton is failing, as {{ $labels.instance }} reports"
          description: "Addresses can't be moved, or clients are not served. Run `baton status` there, which says what to do."
      - alert: BatonFloatingPeerDown
        expr: baton_floating_peer_up == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.peer }} returns no test packets for {{ $labels.address }}"
          description: "The next move may break connections. Run baton floating on {{ $labels.instance }}, which names the cause."
      - alert: BatonFloatingDatabaseFollowed
        expr: baton_floating_database_followed == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Clients of {{ $labels.server }} at port {{ $labels.port }} of {{ $labels.address }} would stay at the old primary"
          description: "After the next move their writes fail or are lost. Run baton floating on {{ $labels.instance }}, which prints the remedy."
      - alert: BatonFloatingLetGo
        expr: >-
          increase(baton_floating_let_go_total[10m]) > 0
          or (baton_floating_let_go_total > 0 unless baton_floating_let_go_total offset 10m)
        labels: { severity: warning }
        annotations:
          summary: "baton gave up connections of {{ $labels.address }}: {{ $labels.cause }}"
          description: "Their clients had to connect again. Run baton floating on {{ $labels.instance }}, which says where the packets were lost."
      - alert: BatonNoLeader
        expr: sum(baton_leading) == 0 or (absent(baton_leading) unless on () baton_floating_holder)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No coordinator leads"
          description: "Addresses can't be moved. Check that the coordinators run and reach NATS."
      - alert: BatonSeveralLeaders
        expr: sum(baton_leading) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} coordinators claim to lead"
          description: "Compare the clocks of the coordinators' hosts, and check that all use the same NATS cluster."
      - alert: BatonAgentDisconnected
        expr: baton_agent_coordinator_connected == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The agent {{ $labels.instance }} has no coordinator"
          description: "Its connections continue, but no address can be moved to or from this host. Run `baton doctor` there."
      - alert: BatonGatewayDisconnected
        expr: baton_gateway_stream_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The gateway {{ $labels.instance }} has no coordinator"
          description: "It forwards by its last state, and no address can be moved. Run `baton doctor` there."
      - alert: BatonGatewayFault
        expr: baton_gateway_faults > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The gateway {{ $labels.instance }} can't apply its newest state"
          description: "It forwards by an older one. On its host, `journalctl -u baton-gateway` shows the part and the reason."
      - alert: BatonNodesHeldBack
        expr: baton_nodes_held_back > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} nodes get no new configuration"
          description: "The store was lost, or a node belongs to another cluster. See \"The store was lost\" in the runbook."
      - alert: BatonOldConnectionsStalled
        expr: baton_remap_stalled > 0
        labels: { severity: critical }
        annotations:
          summary: "Old connections of {{ $labels.address }} don't work: packets are lost at {{ $labels.place }}"
          description: "Begin at {{ $labels.node }}. See \"Old connections stall\" in the runbook. They time out unless you repair it or move the address back to {{ $labels.source }}."
      - alert: BatonRulesRemoved
        expr: >-
          increase(baton_agent_rules_rewritten[10m]) > 0
          or (baton_agent_rules_rewritten > 0 unless baton_agent_rules_rewritten offset 10m)
          or increase(baton_gateway_rules_rewritten[10m]) > 0
          or (baton_gateway_rules_rewritten > 0 unless baton_gateway_rules_rewritten offset 10m)
        labels: { severity: warning }
        annotations:
          summary: "Other software removes baton's rules on {{ $labels.instance }}"
          description: "baton restores them, but packets may be lost in between. Find what flushes the firewall there."
      - alert: BatonConnectionTableNearlyFull
        expr: baton_agent_conntrack_entries > 0.8 * baton_agent_conntrack_entries_max
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The kernel of {{ $labels.instance }} soon refuses new connections"
          description: "Raise the sysctl net.netfilter.nf_conntrack_max."
      - alert: BatonShardIncomplete
        expr: baton_tracker_complete == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Shard {{ $labels.shard }} on {{ $labels.instance }} misses flows"
          description: "The tracker waits for snapshots of the instances. Check that all agents reach NATS."
      - alert: BatonTrackerBehind
        expr: baton_tracker_lag_messages > 1000 and deriv(baton_tracker_lag_messages[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The tracker {{ $labels.instance }} falls behind in shard {{ $labels.shard }}"
          description: "Add a tracker, or give this one more processors."
      - alert: BatonTrackerStoreFault
        expr: >-
          increase(baton_tracker_store_faults_total[10m]) > 0
          or (baton_tracker_store_faults_total > 0 unless baton_tracker_store_faults_total offset 10m)
        labels: { severity: critical }
        annotations:
          summary: "The database of the tracker {{ $labels.instance }} fails: {{ $labels.kind }}"
          description: "Check the disk below its `dataDirectory`."
      - alert: BatonHostedTrackerCrashes
        expr: >-
          increase(baton_agent_hosting_tracker_deaths[15m]) > 0
          or (baton_agent_hosting_tracker_deaths > 0 unless baton_agent_hosting_tracker_deaths offset 15m)
        labels: { severity: warning }
        annotations:
          summary: "The tracker beside the agent {{ $labels.instance }} crashed"
          description: "The agent restarts it. On its host, `journalctl -u baton-agent` shows the reason."
      - alert: BatonEventsDropped
        expr: >-
          increase(baton_events_dropped_total[10m]) > 0
          or (baton_events_dropped_total > 0 unless baton_events_dropped_total offset 10m)
        labels: { severity: warning }
        annotations:
          summary: "Messages about remaps or for the audit were dropped by {{ $labels.instance }}"
          description: "NATS was unreachable for too long. The store still has the remaps and their states."
      - alert: BatonGossipRefused
        expr: >-
          increase(baton_gossip_refused_total[10m]) > 0
          or (baton_gossip_refused_total > 0 unless baton_gossip_refused_total offset 10m)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses gossip: {{ $labels.fault }}"
          description: "Another cluster, or a member with a wrong key, sends to it."
      # Any network loses a single UDP packet. While UDP is blocked, this counter rises steadily.
      - alert: BatonGossipWithoutUdp
        expr: increase(baton_gossip_probes_rescued_total[10m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reaches members over TCP but not over UDP"
          description: "Allow UDP at the gossip port between all members."
      - alert: BatonMemberNameTaken
        expr: >-
          increase(baton_gossip_conflicts_total[10m]) > 0
          or (baton_gossip_conflicts_total > 0 unless baton_gossip_conflicts_total offset 10m)
        labels: { severity: critical }
        annotations:
          summary: "Two members use one name"
          description: "On {{ $labels.instance }}, `journalctl -u 'baton-*'` shows the name and both addresses. Rename one of them."
