# Prometheus alerts for palaver nodes. `severity: page` needs a reaction now, `ticket` within days.
# The `runbook` of an alert explains what to do; docs/monitoring.md describes every metric.
groups:
  - name: palaver
    rules:
      # Covers targets that were a palaver node within the last day, and all targets of jobs whose names start with palaver.
      - alert: PalaverDown
        expr: up == 0 and on (job, instance) max_over_time(palaver_build_info[1d]) or up{job=~"palaver.*"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          runbook: "Check whether the process runs, and read the end of its log. In a cluster, other nodes have taken over its rooms. Start the node again with the same state directory."

      - alert: PalaverWorkerDown
        expr: palaver_worker_up == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Worker {{ $labels.worker }} of {{ $labels.instance }} does not answer"
          runbook: "The worker keeps crashing, or its event loop stalls for seconds. The log of the machine says why. The supervisor restarts the worker, and the other workers continue its rooms that have a replica."

      - alert: PalaverNotReady
        expr: palaver_node_attention{kind=~"descriptors|disk|parted|joining|displaced|expired"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} accepts no new clients: {{ $labels.kind }}"
          runbook: "GET /readyz shows the cause. disk: free space for node.state_dir, or let the node write there; the node then recovers by itself. descriptors: see PalaverOutOfDescriptors. parted: repair the network between the nodes. joining: start the other machines, or correct cluster.seeds. displaced: two processes have one key; stop one, or give it an empty state directory and its own invitation. expired: renew the node's ticket (palaver cluster invite)."

      # The health issue tells a late renewal from a certificate that is valid for only a few days.
      - alert: PalaverCertificateEnded
        expr: palaver_certificate_end_timestamp_seconds - time() < 86400 and on (job, instance) palaver_node_attention{kind="certificate"} == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.setting }} of {{ $labels.instance }} expires within a day, or has expired"
          runbook: "Clients that check an expired certificate cannot connect. Renew the certificate: the node loads new files by itself. A new ticket (cluster.invitation) comes from `palaver cluster invite`."

      - alert: PalaverCertificateEnds
        expr: >-
          (palaver_certificate_end_timestamp_seconds - time() < 14 * 86400
          or palaver_certificate_end_timestamp_seconds{setting="cluster.invitation"} - time() < 31 * 86400)
          and on (job, instance) palaver_node_attention{kind="certificate"} == 1
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.setting }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          runbook: "Find out why the certificate has not been renewed. The node loads new files by itself. A new ticket (cluster.invitation) comes from `palaver cluster invite`."

      - alert: PalaverStateLost
        expr: palaver_node_attention{kind="state"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The state directory of {{ $labels.instance }} has been deleted"
          runbook: "Calls continue, but a restart would lose bans, invitations, the node's identity and generated secrets. Stop the node, and restore the directory from a backup."

      - alert: PalaverRecordsEvicted
        expr: palaver_node_attention{kind="records"} == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has evicted records that still matter"
          runbook: "A removed client may return by itself, or a deletion may be undone. palaver doctor names the setting to change."

      - alert: PalaverSettingsBroken
        expr: palaver_node_attention{kind="settings"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot apply its settings"
          runbook: "The node continues with the previous settings, but would not start again after a restart. `palaver doctor` and the log name the line to correct. In a web server, the cause can also be a taken port."

      - alert: PalaverKeySetMissing
        expr: palaver_node_attention{kind="keys"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot read a key set of auth.jwks"
          runbook: "The node still accepts the keys that it has already loaded, and refuses tokens with newer keys. Let the node connect to the issuer, or correct the URL, which `palaver doctor` names."

      - alert: PalaverOverloaded
        expr: palaver_node_overload == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is overloaded ({{ $labels.cause }}), so newcomers wait or video is reduced"
          runbook: "The log and `palaver doctor` explain the cause. Add nodes, workers (gateway.workers) or memory. Do not restart or drain the node: its clients would add to the load of the others."

      - alert: PalaverBusy
        expr: palaver_node_loop_lag_seconds > 0.1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} responds {{ $value | humanizeDuration }} late, because its processor core is fully used"
          runbook: "Add nodes, or workers (gateway.workers) if the machine has idle cores. Other settings do not help."

      - alert: PalaverFull
        expr: palaver_node_attention{kind="full"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is near the limit of a resource"
          runbook: "New rooms and calls go to other nodes, if any has room. `palaver doctor` and palaver_node_resource_ratio name the resource. Add nodes, or raise the limit."

      - alert: PalaverSlowJoins
        expr: histogram_quantile(0.95, sum by (job, instance, worker, le) (rate(palaver_signaling_join_seconds_bucket[5m]))) > 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "One in twenty joins at {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer"
          runbook: "If PalaverBusy fires too, follow its runbook. Otherwise joins wait for another node (palaver_links_open), or for the issuer of keys (auth.jwks)."

      - alert: PalaverOutOfDescriptors
        expr: increase(palaver_gateway_accept_pauses_total[10m]) > 0 or process_open_fds > 0.9 * process_max_fds
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has no file descriptors for new clients"
          runbook: "Raise the hard limit (LimitNOFILE, ulimit -Hn) above gateway.max_connections and restart, or add nodes."

      - alert: PalaverBroken
        expr: increase(palaver_gateway_handler_errors_total[10m]) > 0 or increase(palaver_signaling_errors_total{reason="internal"}[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} failed to handle a request because of an internal error"
          runbook: "The log has `handler failed` with a traceback, and with the reference that the client received. Report the error."

      - alert: PalaverTurnsPagesAway
        expr: sum by (job, status) (rate(palaver_gateway_refused_handshakes_total{status=~"0|4.."}[10m])) > 0.1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Handshakes are refused with HTTP {{ $labels.status }} (0: closed without a response, for example because TLS is missing)"
          runbook: "The log names the cause once in ten minutes, such as an origin that is missing in gateway.origins, or a header that a proxy removes. `palaver doctor` checks for these causes, too."

      - alert: PalaverRefusesTokens
        expr: >-
          sum by (job) (rate(palaver_signaling_tokens_total{outcome!="accepted"}[10m]))
          > 0.5 * sum by (job) (rate(palaver_signaling_tokens_total[10m]))
        for: 10m
        labels: {severity: page}
        annotations:
          summary: "More tokens are refused than accepted"
          runbook: "`palaver doctor` shows the cause, and the console shows each refused participant. Check the keys (auth.keys, auth.jwks), and the clocks of the servers that issue tokens."

      - alert: PalaverDrainForgotten
        expr: palaver_node_draining == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has been draining for an hour"
          runbook: "Stop the node, or let it accept clients again: POST /v1/undrain."

      - alert: PalaverMediaHindered
        expr: palaver_node_attention{kind="media"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "Some clients of {{ $labels.instance }} cannot send or receive media properly"
          runbook: "`palaver doctor` shows the cause: another program uses media.port, the media engine is missing, or a firewall blocks UDP on that port."

      - alert: PalaverMediaNodeSilent
        expr: sum by (job) (increase(palaver_media_moves_total[10m])) >= 10
        labels: {severity: ticket}
        annotations:
          summary: "Many clients leave a media node from which they hear nothing"
          runbook: "The logs of the rooms' owners name the node: `a client leaves the silent media node`. Check its public network, firewall and media.advertise, and drain it if the repair takes long."

      - alert: PalaverMediaFail
        expr: palaver_node_attention{kind="connectivity"} == 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The recent media connections of {{ $labels.instance }} have all failed, or all needed the TURN relay"
          runbook: "`palaver doctor` names the likely cause: a closed media port, a wrong media.advertise, or peer-to-peer calls without turn.enabled."

      - alert: PalaverBlind
        expr: palaver_source_up == 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} provides no metrics of its {{ $labels.source }}"
          runbook: "Alerts that use these metrics cannot fire. The log has `metrics source failed` with a traceback. Report the error."

  - name: palaver-cluster
    rules:
      - alert: PalaverParted
        expr: palaver_cluster_partition_suspected == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has lost contact with more members than usually fail at once"
          runbook: "Check the network between the nodes: cluster.port, UDP and TCP. No member is declared dead in the meantime. The setting rooms.partition determines what the smaller side does."

      - alert: PalaverNoMajority
        expr: palaver_node_attention{kind="majority"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of its cluster, and grants no leases"
          runbook: "`palaver doctor` names the missing voters, the cause (network, disk, ticket or clock) and the remedy. Remove only a machine that has ended for good with `palaver force-leave`."

      - alert: PalaverVoteLost
        expr: palaver_node_attention{kind="voters"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} misses the vote of a machine, so the next failure may cost the majority"
          runbook: "`palaver doctor` names the machine, the cause (network, disk, ticket or clock) and the remedy. Stop no other node until the vote is back."

      - alert: PalaverAlone
        expr: palaver_cluster_alone == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} finds no other member"
          runbook: "Check cluster.seeds (or cluster.nats), and the network to these addresses. A node that has joined before serves its own clients, but they cannot meet clients of other nodes."

      - alert: PalaverClockWrong
        expr: abs(palaver_cluster_clock_skew_seconds) > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs by {{ $value | humanizeDuration }} from those of other nodes"
          runbook: "The node refuses valid tokens or accepts expired ones. Let NTP set the clock (timedatectl set-ntp true). With only two nodes, check which clock is right."

      - alert: PalaverSameName
        expr: palaver_node_attention{kind="name"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Another member of the cluster has the name of {{ $labels.instance }}"
          runbook: "Logs, events and `palaver members` cannot tell the two apart. Give one of them another node.name and restart it."

      - alert: PalaverAppDiffers
        expr: palaver_node_attention{kind="app"} == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lacks the cluster's application, or members run different ones"
          runbook: "A node without the application owns no rooms, and joins fail while no node has it. `palaver doctor` shows what each member runs. Deploy the same App to all nodes."

      - alert: PalaverTicketsInvalid
        expr: palaver_node_attention{kind="ticket"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} sees running members without a valid ticket"
          runbook: "`palaver doctor` names the members. Renew their tickets (palaver cluster invite) without a restart, or stop them."

      - alert: PalaverBanned
        expr: palaver_cluster_is_banned == 1
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is banned from its cluster"
          runbook: "Stop it. If the ban was a mistake, start it with a new identity and invitation (palaver cluster invite)."

      - alert: PalaverUnreachable
        expr: palaver_cluster_members{status="unreachable"} > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} lists {{ $value }} members as unreachable"
          runbook: "`palaver members` names these members. Start them again, or remove them permanently with `palaver force-leave`. A hidden member runs, but keeps failing: check its network and its log."

      - alert: PalaverLinksMissing
        expr: palaver_links_open < on (job, instance, worker) palaver_cluster_members{status="alive"} - 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} has links to only {{ $value }} members"
          runbook: "Gossip arrives, but links cannot be opened: allow TCP on cluster.port between all nodes, or upgrade the nodes that palaver doctor reports as too old. This node cannot reach rooms of the members without a link."

  - name: palaver-events
    rules:
      - alert: PalaverJoinsUndecided
        expr: palaver_node_attention{kind="joins"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} gets no decisions on joins"
          runbook: "The application at auth.ask does not answer, and the log says why. The setting auth.ask_away determines whether clients may join in the meantime."

      - alert: PalaverWebhooksWait
        expr: palaver_webhooks_oldest_seconds > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Webhooks of {{ $labels.instance }} for {{ $labels.receiver }} have been waiting for {{ $value | humanizeDuration }}"
          runbook: "The log shows the responses of this receiver. The node keeps events up to the limits webhooks.queue_events and webhooks.deadline_seconds."

      - alert: PalaverBusAway
        expr: palaver_bus_away == 1 or palaver_bus_oldest_seconds > 300
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Events of {{ $labels.instance }} wait for NATS"
          runbook: "The log shows the cause: no server in events.nats can be reached, or no stream accepts the subject. The node keeps the newest events, up to webhooks.queue_events."

      - alert: PalaverEventsLost
        expr: >-
          increase(palaver_webhooks_given_up_total[15m]) > 0 or increase(palaver_webhooks_lost_events_total[15m]) > 0
          or increase(palaver_bus_given_up_total[15m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Some events of {{ $labels.instance }} were not delivered to all receivers"
          runbook: "Read the events again: GET /v1/events?after=N returns those that the node still has. A gap in `seq` shows lost events."

      - alert: PalaverSpansLost
        expr: increase(palaver_tracing_spans_failed_total[15m]) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The tracing collector does not accept the spans of {{ $labels.instance }}"
          runbook: "Check tracing.endpoint. Calls are not affected."

      - alert: PalaverAgentsMissing
        expr: palaver_agent_waiting_seconds > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Rooms of {{ $labels.instance }} have been waiting for an agent for {{ $value | humanizeDuration }}"
          runbook: "All workers are full, frozen or disconnected, or their agents fail at once. `palaver agents` shows the jobs and the workers; start more workers, and read their logs."

      - alert: PalaverRecordsNothing
        expr: palaver_node_attention{kind="recording"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} cannot record calls"
          runbook: "The node cannot write to recording.folder or start a recorder, or a recording lacks media or cannot be uploaded. GET /v1/node shows which. Calls continue."
