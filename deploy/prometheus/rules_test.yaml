# Tests of the alerts (promtool test rules rules_test.yaml): a healthy node without any alert, and a faulty node with all of them.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # Healthy node: the counters grow, and no value causes an alert.
      - {series: 'up{job="palaver", instance="well"}', values: "1x90"}
      - {series: 'palaver_build_info{job="palaver", instance="well"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="disk"}', values: "0x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="draining"}', values: "0x50 1x20 0x18"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="settings"}', values: "0x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="keys"}', values: "0x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="name"}', values: "0x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="well", kind="media"}', values: "0x90"}
      - {series: 'palaver_certificate_end_timestamp_seconds{job="palaver", instance="well", setting="gateway.tls_certificate"}', values: "2592000x90"}
      - {series: 'palaver_agent_waiting_seconds{job="palaver", instance="well"}', values: "0x90"}
      - {series: 'palaver_node_overload{job="palaver", instance="well", cause="offers"}', values: "0x90"}
      - {series: 'palaver_node_loop_lag_seconds{job="palaver", instance="well"}', values: "0.002x90"}
      - {series: 'palaver_signaling_join_seconds_bucket{job="palaver", instance="well", le="0.1"}', values: "0+60x90"}
      - {series: 'palaver_signaling_join_seconds_bucket{job="palaver", instance="well", le="+Inf"}', values: "0+60x90"}
      - {series: 'palaver_gateway_accept_pauses_total{job="palaver", instance="well"}', values: "3x90"}
      - {series: 'process_open_fds{job="palaver", instance="well"}', values: "800x90"}
      - {series: 'process_max_fds{job="palaver", instance="well"}', values: "1000x90"}
      - {series: 'palaver_gateway_handler_errors_total{job="palaver", instance="well"}', values: "1x90"}
      - {series: 'palaver_signaling_errors_total{job="palaver", instance="well", reason="not_found"}', values: "0+60x90"}
      - {series: 'palaver_gateway_refused_handshakes_total{job="palaver", instance="well", status="503"}', values: "0+60x90"}
      - {series: 'palaver_signaling_tokens_total{job="palaver", instance="well", outcome="accepted"}', values: "0+60x90"}
      - {series: 'palaver_signaling_tokens_total{job="palaver", instance="well", outcome="expired"}', values: "0+20x90"}
      - {series: 'palaver_node_draining{job="palaver", instance="well"}', values: "0x50 1x20 0x18"}
      - {series: 'palaver_source_up{job="palaver", instance="well", source="gateway"}', values: "1x90"}
      - {series: 'palaver_cluster_partition_suspected{job="palaver", instance="well"}', values: "0x90"}
      - {series: 'palaver_cluster_alone{job="palaver", instance="well"}', values: "0x90"}
      - {series: 'palaver_cluster_is_banned{job="palaver", instance="well"}', values: "0x90"}
      - {series: 'palaver_cluster_members{job="palaver", instance="well", status="alive"}', values: "3x90"}
      - {series: 'palaver_cluster_members{job="palaver", instance="well", status="unreachable"}', values: "0x90"}
      - {series: 'palaver_links_open{job="palaver", instance="well"}', values: "2x90"}
      - {series: 'palaver_webhooks_oldest_seconds{job="palaver", instance="well", receiver="a.example"}', values: "2x90"}
      - {series: 'palaver_webhooks_given_up_total{job="palaver", instance="well"}', values: "7x90"}
      - {series: 'palaver_bus_away{job="palaver", instance="well"}', values: "0x90"}
      - {series: 'palaver_bus_oldest_seconds{job="palaver", instance="well"}', values: "2x90"}
      - {series: 'palaver_tracing_spans_failed_total{job="palaver", instance="well"}', values: "512x90"}
      # Faulty node: one cause for each alert, in the order of the rules.
      - {series: 'up{job="palaver", instance="ill"}', values: "0x90"}
      - {series: 'up{job="kubernetes-pods", instance="node"}', values: "1x30 0x60"}
      - {series: 'palaver_build_info{job="kubernetes-pods", instance="node"}', values: "1x30"}
      - {series: 'up{job="kubernetes-pods", instance="of others"}', values: "0x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="disk"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="settings"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="keys"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="name"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="joins"}', values: "1x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="media"}', values: "1x90"}
      - {series: 'palaver_certificate_end_timestamp_seconds{job="palaver", instance="ill", setting="gateway.tls_certificate"}', values: "604800x90"}
      - {series: 'palaver_certificate_end_timestamp_seconds{job="palaver", instance="ill", setting="http.tls_certificate"}', values: "3600x90"}
      - {series: 'palaver_node_overload{job="palaver", instance="ill", cause="offers"}', values: "1x90"}
      - {series: 'palaver_node_loop_lag_seconds{job="palaver", instance="ill"}', values: "0.3x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="full"}', values: "1x90"}
      - {series: 'palaver_signaling_join_seconds_bucket{job="palaver", instance="ill", le="2.5"}', values: "0+50x90"}
      - {series: 'palaver_signaling_join_seconds_bucket{job="palaver", instance="ill", le="+Inf"}', values: "0+60x90"}
      - {series: 'palaver_gateway_accept_pauses_total{job="palaver", instance="ill"}', values: "0+1x90"}
      - {series: 'palaver_signaling_errors_total{job="palaver", instance="ill", reason="internal"}', values: "0+1x90"}
      - {series: 'palaver_gateway_refused_handshakes_total{job="strict", instance="ill", status="403"}', values: "0+60x90"}
      - {series: 'palaver_gateway_refused_handshakes_total{job="strict", instance="ill", status="0"}', values: "0+60x90"}
      - {series: 'palaver_signaling_tokens_total{job="strict", instance="ill", outcome="accepted"}', values: "0+10x90"}
      - {series: 'palaver_signaling_tokens_total{job="strict", instance="ill", outcome="expired"}', values: "0+60x90"}
      - {series: 'palaver_node_draining{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_source_up{job="palaver", instance="ill", source="gateway"}', values: "0x90"}
      - {series: 'palaver_cluster_partition_suspected{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_cluster_alone{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_cluster_clock_skew_seconds{job="palaver", instance="ill"}', values: "-300x90"}
      - {series: 'palaver_cluster_is_banned{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_cluster_members{job="palaver", instance="ill", status="alive"}', values: "3x90"}
      - {series: 'palaver_cluster_members{job="palaver", instance="ill", status="unreachable"}', values: "1x90"}
      - {series: 'palaver_links_open{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_webhooks_oldest_seconds{job="palaver", instance="ill", receiver="a.example"}', values: "2x90"}
      - {series: 'palaver_webhooks_oldest_seconds{job="palaver", instance="ill", receiver="b.example"}', values: "0+60x90"}
      - {series: 'palaver_bus_away{job="palaver", instance="ill"}', values: "1x90"}
      - {series: 'palaver_bus_given_up_total{job="palaver", instance="ill"}', values: "0+1x90"}
      - {series: 'palaver_tracing_spans_failed_total{job="palaver", instance="ill"}', values: "0+9x90"}
      - {series: 'palaver_node_attention{job="palaver", instance="ill", kind="recording"}', values: "1x90"}
      - {series: 'palaver_agent_waiting_seconds{job="palaver", instance="ill"}', values: "0+60x90"}
    promql_expr_test:
      - expr: 'count(ALERTS{alertstate="firing", instance="well"})'
        eval_time: 85m
        exp_samples: []
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 85m
        exp_samples:
          - {labels: '{alertname="PalaverDown"}', value: 2}
          - {labels: '{alertname="PalaverNotReady"}', value: 1}
          - {labels: '{alertname="PalaverCertificateEnded"}', value: 1}
          - {labels: '{alertname="PalaverCertificateEnds"}', value: 2}
          - {labels: '{alertname="PalaverSettingsBroken"}', value: 1}
          - {labels: '{alertname="PalaverKeySetMissing"}', value: 1}
          - {labels: '{alertname="PalaverOverloaded"}', value: 1}
          - {labels: '{alertname="PalaverBusy"}', value: 1}
          - {labels: '{alertname="PalaverFull"}', value: 1}
          - {labels: '{alertname="PalaverSlowJoins"}', value: 1}
          - {labels: '{alertname="PalaverOutOfDescriptors"}', value: 1}
          - {labels: '{alertname="PalaverBroken"}', value: 1}
          - {labels: '{alertname="PalaverTurnsPagesAway"}', value: 2}
          - {labels: '{alertname="PalaverRefusesTokens"}', value: 1}
          - {labels: '{alertname="PalaverDrainForgotten"}', value: 1}
          - {labels: '{alertname="PalaverMediaHindered"}', value: 1}
          - {labels: '{alertname="PalaverBlind"}', value: 1}
          - {labels: '{alertname="PalaverParted"}', value: 1}
          - {labels: '{alertname="PalaverAlone"}', value: 1}
          - {labels: '{alertname="PalaverClockWrong"}', value: 1}
          - {labels: '{alertname="PalaverSameName"}', value: 1}
          - {labels: '{alertname="PalaverBanned"}', value: 1}
          - {labels: '{alertname="PalaverUnreachable"}', value: 1}
          - {labels: '{alertname="PalaverLinksMissing"}', value: 1}
          - {labels: '{alertname="PalaverJoinsUndecided"}', value: 1}
          - {labels: '{alertname="PalaverWebhooksWait"}', value: 1}
          - {labels: '{alertname="PalaverBusAway"}', value: 1}
          - {labels: '{alertname="PalaverEventsLost"}', value: 1}
          - {labels: '{alertname="PalaverSpansLost"}', value: 1}
          - {labels: '{alertname="PalaverAgentsMissing"}', value: 1}
          - {labels: '{alertname="PalaverRecordsNothing"}', value: 1}
