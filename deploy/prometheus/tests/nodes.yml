# Tests for the node and site alerts. Each has a case that fires and a similar one that does not; see partners.yml.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 10s
group_eval_order: [tandem-trunks-1m, tandem-trunks-5m, tandem-quality, tandem-trunks-1h, tandem-channels, tandem-nodes-seen,
                   tandem-partners, tandem-trends, tandem-audio, tandem-credit, tandem-nodes, tandem-calls]

tests:
  - name: a site of one node is killed
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x10 0x30}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x40}
      - {series: 'up{job="tandem",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_node_up{peer="lon-1",node="fra-1",site="fra"}', values: 1x10 stale}
      - {series: 'tandem_node_up{peer="ams-1",node="fra-1",site="fra"}', values: 1x10 stale}
      - {series: 'tandem_node_up{peer="fra-1",node="lon-1",site="lon"}', values: 1x10 0x30}
      - {series: 'tandem_node_up{peer="ams-1",node="lon-1",site="lon"}', values: 1x40}
      - {series: 'tandem_node_up{peer="fra-1",node="ams-1",site="ams"}', values: 1x10 0x30}
      - {series: 'tandem_node_up{peer="lon-1",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x10 stale}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 0x10 1x30}
      - {series: 'tandem_raft_leader{node="ams-1",site="ams"}', values: 0x40}
      - {series: 'tandem_lease_remaining_seconds{node="fra-1",site="fra"}', values: 0.8x10 stale}
      - {series: 'tandem_lease_remaining_seconds{node="lon-1",site="lon"}', values: 0.8x40}
      - {series: 'tandem_calls_active{trunk="acme",direction="ingress",node="lon-1",site="lon"}', values: 100x10 300x30}
      # The surviving nodes' calls are briefly unreplicated.
      - {series: 'tandem_calls_unprotected{node="lon-1",site="lon"}', values: 0x10 250 0x30}
      - {series: 'tandem_takeover_calls_total{result="kept",node="lon-1",site="lon"}', values: 0x10 200x30}
      - {series: 'tandem_takeover_calls_total{result="silent",node="lon-1",site="lon"}', values: 0x10 2x30}
      - {series: 'tandem_media_gap_seconds_bucket{node="lon-1",site="lon",le="2"}', values: 0x10 400x30}
      - {series: 'tandem_media_gap_seconds_bucket{node="lon-1",site="lon",le="+Inf"}', values: 0x10 400x30}
      - {series: 'tandem_media_gap_seconds_count{node="lon-1",site="lon"}', values: 0x10 400x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 1m40s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m20s
        exp_samples:
          - labels: ALERTS{alertname="SiteDown",alertstate="firing",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="NodeDown",alertstate="firing",job="tandem",node="fra-1",severity="page",site="fra"}
            value: 1
    alert_rule_test:
      - alertname: SiteDown
        eval_time: 2m20s
        exp_alerts:
          - exp_labels: {site: fra, severity: page}
            exp_annotations:
              summary: "Site fra is down: all of its nodes (1) are unreachable"
              description: >-
                No node in fra is reachable. Its calls fail over automatically, with no manual promotion. On the
                Failover dashboard, check that takeovers complete and unreplicated calls fall. Then check the power,
                uplink and hosts of fra.
              runbook_url: /consoles/lose-a-site.html

  - name: one node of two dies, and the site is not down; a restart within ten seconds is nothing
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x10 0x30}
      - {series: 'up{job="tandem",node="fra-2",site="fra"}', values: 1x40}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x10 0 1x30}
      - {series: 'tandem_node_up{peer="fra-1",node="fra-2",site="fra"}', values: 1x10 0x30}
      - {series: 'tandem_node_up{peer="lon-1",node="fra-2",site="fra"}', values: 1x10 0 1x30}
      - {series: 'tandem_raft_leader{node="fra-2",site="fra"}', values: 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m20s
        exp_samples:
          - labels: ALERTS{alertname="NodeDown",alertstate="firing",job="tandem",node="fra-1",severity="page",site="fra"}
            value: 1

  - name: Prometheus does not reach a node that the others hear
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x10 0x30}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x10 0x2 1x30}
      - {series: 'tandem_node_up{peer="fra-1",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_node_up{peer="lon-1",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'up{job="tandem",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_raft_leader{node="ams-1",site="ams"}', values: 1x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="NodeNotScraped",alertstate="firing",job="tandem",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: a link is cut for a minute and a half, and another for twenty seconds
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x40}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x40}
      - {series: 'up{job="tandem",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_raft_leader{node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_node_up{peer="fra-1",node="lon-1",site="lon"}', values: 1x10 0x30}
      - {series: 'tandem_node_up{peer="fra-1",node="ams-1",site="ams"}', values: 1x40}
      - {series: 'tandem_node_up{peer="lon-1",node="ams-1",site="ams"}', values: 1x10 0x1 1x30}
      - {series: 'tandem_node_up{peer="lon-1",node="fra-1",site="fra"}', values: 1x40}
      - {series: 'up{job="tandem",node="ber-1",site="ber"}', values: 1x40}
      - {series: 'tandem_node_up{peer="ber-1",node="lon-1",site="lon"}', values: 0x40}
      - {series: 'tandem_node_up{peer="ber-1",node="ams-1",site="ams"}', values: 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m20s
        exp_samples:
          - labels: ALERTS{alertname="NodeSeenByFew",alertstate="firing",job="tandem",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: nobody leads the tables; a change of the leader is nothing
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x60}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x60}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x10 0x50}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 0x12 1x20 0x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: ALERTS{alertname="RaftNoLeader",alertstate="firing",severity="page"}
            value: 1

  - name: the log of the tables stands still; one that only commits slowly is nothing
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x60}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x60}
      - {series: 'tandem_raft_waiting_seconds{node="fra-1",site="fra"}', values: 0x5 3 0x5 2 12 22 32}
      - {series: 'tandem_raft_waiting_seconds{node="lon-1",site="lon"}', values: 0x12 9 19 29}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m20s
        exp_samples:
          - {labels: 'ALERTS{alertname="RaftStandsStill",alertstate="firing",node="fra-1",severity="page",site="fra"}', value: 1}

  - name: leases, renewed late, lost, and as they should be
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="ams-1",site="ams"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="ams-1",site="ams"}', values: 1x30}
      - {series: 'tandem_lease_remaining_seconds{node="fra-1",site="fra"}', values: 0.8x10 0.3x20}
      - {series: 'tandem_lease_remaining_seconds{node="lon-1",site="lon"}', values: 0.8x10 0x20}
      - {series: 'tandem_lease_remaining_seconds{node="ams-1",site="ams"}', values: 0.3x10 0 0.35x20}
      - {series: 'tandem_lease_remaining_seconds{node="ams-2",site="ams"}', values: 0.3x30}
      - {series: 'tandem_lease_requested_seconds{node="ams-2",site="ams"}', values: 0.45x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m20s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m40s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseLost",alertstate="firing",node="lon-1",severity="page",site="lon"}', value: 1}
      - {expr: 'ALERTS', eval_time: 1m40s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="LeaseNearItsEnd",alertstate="firing",node="fra-1",severity="ticket",site="fra"}
            value: 1
          - labels: ALERTS{alertname="LeaseLost",alertstate="firing",node="lon-1",severity="page",site="lon"}
            value: 1

  - name: tables that stay behind, and tables that come a moment later
    interval: 10s
    input_series:
      - {series: 'tandem_table_revision{node="fra-1",site="fra"}', values: 7x10 8x30}
      - {series: 'tandem_table_revision{node="lon-1",site="lon"}', values: 7x40}
      - {series: 'tandem_table_revision{node="ams-1",site="ams"}', values: 7x11 8x29}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="TablesBehind",alertstate="firing",node="lon-1",severity="ticket",site="lon"}
            value: 1

  - name: tables that are not those of the cluster, and soon are again
    interval: 10s
    input_series:
      - {series: 'tandem_tables_astray{node="fra-1",site="fra"}', values: 0x60}
      - {series: 'tandem_tables_astray{node="lon-1",site="lon"}', values: 0x11 1 0x48}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m20s
        exp_samples:
          - {labels: 'ALERTS{alertname="TablesAstray",alertstate="firing",node="lon-1",severity="page",site="lon"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}

  - name: an uplink that is lost twice raises one alert, which clears five minutes after the node has returned
    interval: 10s
    input_series:
      - {series: 'tandem_uplink_lost{node="fra-1",site="fra"}', values: 0x70}
      - {series: 'tandem_uplink_lost{node="lon-1",site="lon"}', values: 0x11 1x2 0x11 1x2 0x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m20s
        exp_samples: &uplink_lost
          - {labels: 'ALERTS{alertname="UplinkLost",alertstate="firing",node="lon-1",severity="page",site="lon"}', value: 1}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: *uplink_lost}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 11m, exp_samples: []}

  - name: a clock that is behind, and one that was for a moment
    interval: 10s
    input_series:
      - {series: 'tandem_clock_ahead_seconds{node="fra-1",site="fra",peer="lon-1"}', values: -420x30}
      - {series: 'tandem_clock_ahead_seconds{node="fra-1",site="fra",peer="ams-1"}', values: 0.2x10 2x2 0.2x17}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="ClocksDiffer",alertstate="firing",node="fra-1",peer="lon-1",severity="ticket",site="fra"}', value: 1}

  - name: an actor that fails again and again, and one that failed once
    interval: 10s
    input_series:
      - {series: 'tandem_actor_restarts_total{actor="call",node="fra-1",site="fra"}', values: 0x10 2 4 6x30}
      - {series: 'tandem_actor_restarts_total{actor="trunk",node="fra-1",site="fra"}', values: 0x10 1x32}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="ActorRestarts",alertstate="firing",actor="call",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: disks, almost full, filling, and half full but quiet
    interval: 1m
    input_series:
      - {series: 'tandem_disk_size_bytes{path="/var/lib/tandem",node="fra-1",site="fra"}', values: 100000x120}
      - {series: 'tandem_disk_free_bytes{path="/var/lib/tandem",node="fra-1",site="fra"}', values: 4000x120}
      - {series: 'tandem_disk_size_bytes{path="/var/lib/tandem",node="lon-1",site="lon"}', values: 100000x120}
      - {series: 'tandem_disk_free_bytes{path="/var/lib/tandem",node="lon-1",site="lon"}', values: 29000-50x120}
      - {series: 'tandem_disk_size_bytes{path="/var/lib/tandem",node="ams-1",site="ams"}', values: 100000x120}
      - {series: 'tandem_disk_free_bytes{path="/var/lib/tandem",node="ams-1",site="ams"}', values: 29000x120}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="DiskAlmostFull",alertstate="firing",node="fra-1",path="/var/lib/tandem",severity="page",site="fra"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: ALERTS{alertname="DiskAlmostFull",alertstate="firing",node="fra-1",path="/var/lib/tandem",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="DiskFilling",alertstate="firing",node="lon-1",path="/var/lib/tandem",severity="ticket",site="lon"}
            value: 1

  - name: certificates that end in two days, in ten, and in a month
    interval: 1m
    input_series:
      - {series: 'tandem_certificate_expiry_timestamp_seconds{file="/etc/tandem/fra-1.crt",node="fra-1",site="fra"}', values: 172800x20}
      - {series: 'tandem_certificate_expiry_timestamp_seconds{file="/etc/tandem/lon-1.crt",node="lon-1",site="lon"}', values: 864000x20}
      - {series: 'tandem_certificate_expiry_timestamp_seconds{file="/etc/tandem/ams-1.crt",node="ams-1",site="ams"}', values: 2592000x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {labels: 'ALERTS{alertname="CertificateExpires",alertstate="firing",file="/etc/tandem/fra-1.crt",node="fra-1",severity="page",site="fra"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: ALERTS{alertname="CertificateExpires",alertstate="firing",file="/etc/tandem/fra-1.crt",node="fra-1",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CertificateExpiresSoon",alertstate="firing",file="/etc/tandem/fra-1.crt",node="fra-1",severity="ticket",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CertificateExpiresSoon",alertstate="firing",file="/etc/tandem/lon-1.crt",node="lon-1",severity="ticket",site="lon"}
            value: 1

  - name: an expired STIR/SHAKEN list and a current one
    interval: 1m
    input_series:
      - {series: 'tandem_stir_list_due_timestamp_seconds{list="crl",node="fra-1",site="fra"}', values: 60x40}
      - {series: 'tandem_stir_list_due_timestamp_seconds{list="ca",node="fra-1",site="fra"}', values: 86400x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: ALERTS{alertname="StirListOverdue",alertstate="firing",list="crl",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: overload by the level, by refusals, and a refusal for another reason
    interval: 10s
    input_series:
      - {series: 'tandem_overload_level{node="fra-1",site="fra"}', values: 0x10 0.2x20}
      - {series: 'tandem_overload_level{node="lon-1",site="lon"}', values: 0x30}
      - {series: 'tandem_overload_level{node="ams-1",site="ams"}', values: 0x10 0.2 0x20}
      - {series: 'tandem_sip_rejected_total{reason="overload",node="lon-1",site="lon"}', values: 0x10 5+5x20}
      - {series: 'tandem_sip_rejected_total{reason="unknown_source",node="ams-1",site="ams"}', values: 0+5x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m30s
        exp_samples:
          - labels: ALERTS{alertname="Overload",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="Overload",alertstate="firing",node="lon-1",severity="page",site="lon"}
            value: 1

  - name: a queue that overflows, and one that did once
    interval: 10s
    input_series:
      - {series: 'tandem_queue_full_total{queue="udp_send",node="fra-1",site="fra"}', values: 0+2x40}
      - {series: 'tandem_queue_full_total{queue="call",node="fra-1",site="fra"}', values: 0x20 3x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="QueueFull",alertstate="firing",node="fra-1",queue="udp_send",severity="ticket",site="fra"}
            value: 1

  - name: a recorder that fails once, and one that works
    interval: 10s
    input_series:
      - {series: 'tandem_siprec_sessions_total{node="fra-1",site="fra",result="timeout"}', values: 0x6 1x60}
      - {series: 'tandem_siprec_sessions_total{node="lon-1",site="lon",result="started"}', values: 0+1x66}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="RecorderFailing",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 8m, exp_samples: []}

  - name: media ports, nearly out, refused, and enough
    interval: 10s
    input_series:
      - {series: 'tandem_relay_free_port_pairs{node="fra-1",site="fra"}', values: 50x20}
      - {series: 'tandem_relay_free_port_pairs{node="lon-1",site="lon"}', values: 2000x20}
      - {series: 'tandem_relay_free_port_pairs{node="ams-1",site="ams"}', values: 2000x20}
      - {series: 'tandem_relay_refused_total{node="lon-1",site="lon"}', values: 0+1x20}
      - {series: 'tandem_relay_refused_total{node="ams-1",site="ams"}', values: 7x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="MediaPortsLow",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="MediaPortsLow",alertstate="firing",node="lon-1",severity="page",site="lon"}
            value: 1

  - name: the budget of the media engine
    interval: 10s
    input_series:
      - {series: 'tandem_media_engine_budget_ratio{node="fra-1",site="fra"}', values: 0.9x20}
      - {series: 'tandem_media_engine_budget_ratio{node="lon-1",site="lon"}', values: 0.5x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="MediaEngineBusy",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1

  - name: open files
    interval: 10s
    input_series:
      - {series: 'process_open_fds{job="tandem",node="fra-1",site="fra"}', values: 950x20}
      - {series: 'process_max_fds{job="tandem",node="fra-1",site="fra"}', values: 1000x20}
      - {series: 'process_open_fds{job="tandem",node="lon-1",site="lon"}', values: 500x20}
      - {series: 'process_max_fds{job="tandem",node="lon-1",site="lon"}', values: 1000x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - labels: ALERTS{alertname="FilesNearLimit",alertstate="firing",job="tandem",node="fra-1",severity="page",site="fra"}
            value: 1

  - name: a machine that takes the processor away half of the time, one that was paused once, and one under load
    interval: 10s
    input_series:
      - {series: 'tandem_stalled_seconds_total{node="fra-1",site="fra"}', values: 0x10 4.5+4.5x30}
      - {series: 'tandem_stalled_seconds_total{node="lon-1",site="lon"}', values: 0x10 10x80}
      - {series: 'tandem_stalled_seconds_total{node="ams-1",site="ams"}', values: 0+0.01x80}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing",alertname="NodeStarved"}
        eval_time: 3m30s
        exp_samples:
          - {labels: 'ALERTS{alertname="NodeStarved",alertstate="firing",node="fra-1",severity="page",site="fra"}', value: 1}
      - expr: ALERTS{alertstate="firing",alertname="NodeStoodStill"}
        eval_time: 3m30s
        exp_samples:
          - {labels: 'ALERTS{alertname="NodeStoodStill",alertstate="firing",node="fra-1",severity="ticket",site="fra"}', value: 1}
          - {labels: 'ALERTS{alertname="NodeStoodStill",alertstate="firing",node="lon-1",severity="ticket",site="lon"}', value: 1}

  - name: a node that ends again and again, and one that was upgraded
    interval: 10s
    input_series:
      - {series: 'process_start_time_seconds{job="tandem",node="fra-1",site="fra"}', values: 100x10 210x4 260x4 310x40}
      - {series: 'process_start_time_seconds{job="tandem",node="lon-1",site="lon"}', values: 100x10 210x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m20s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: ALERTS{alertname="NodeRestarts",alertstate="firing",job="tandem",node="fra-1",severity="page",site="fra"}
            value: 1

  - name: name servers that do not answer, and a question that nobody could answer once
    interval: 10s
    input_series:
      - {series: 'tandem_dns_failures_total{node="fra-1",site="fra"}', values: 0x10 2+2x30}
      - {series: 'tandem_dns_failures_total{node="lon-1",site="lon"}', values: 0x10 1x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m40s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="NameServersFail",alertstate="firing",node="fra-1",severity="ticket",site="fra"}', value: 1}
