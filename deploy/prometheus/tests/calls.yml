# Tests for the call and CDR alerts. Each has a case that fires and a similar one that does not; see partners.yml.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 10s
group_eval_order: [tandem-trunks-1m, tandem-trunks-5m, tandem-quality, tandem-trunks-1h, tandem-channels, tandem-nodes-seen,
                   tandem-partners, tandem-trends, tandem-audio, tandem-credit, tandem-nodes, tandem-calls]

tests:
  - name: calls without a copy, for good at one site and for a moment at another
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x30}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 1x30}
      - {series: 'tandem_calls_active{trunk="acme",direction="ingress",node="fra-1",site="fra"}', values: 200x30}
      - {series: 'tandem_calls_active{trunk="acme",direction="ingress",node="lon-1",site="lon"}', values: 200x30}
      - {series: 'tandem_calls_unprotected{node="fra-1",site="fra"}', values: 0x10 150x20}
      - {series: 'tandem_calls_unprotected{node="lon-1",site="lon"}', values: 0x10 150x2 0x20}
      - {series: 'up{job="tandem",node="ams-1",site="ams"}', values: 1x30}
      - {series: 'tandem_calls_active{trunk="acme",direction="ingress",node="ams-1",site="ams"}', values: 1000x30}
      - {series: 'tandem_calls_unprotected{node="ams-1",site="ams"}', values: 15x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="CallsUnprotected",alertstate="firing",severity="ticket",site="fra"}
            value: 1

  - name: a cluster of one site protects no call, and says so once, when it is built
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_calls_active{trunk="acme",direction="ingress",node="fra-1",site="fra"}', values: 200x30}
      - {series: 'tandem_calls_unprotected{node="fra-1",site="fra"}', values: 200x30}
      - {series: 'tandem_cdr_unreplicated_seconds{node="fra-1",site="fra"}', values: 0+10x30}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 4m, exp_samples: []}

  - name: copies confirmed late, by the lag and by what went on without them
    interval: 10s
    input_series:
      - {series: 'tandem_checkpoint_lag_seconds_bucket{node="fra-1",site="fra",le="0.25"}', values: 0+90x60}
      - {series: 'tandem_checkpoint_lag_seconds_bucket{node="fra-1",site="fra",le="0.5"}', values: 0+100x60}
      - {series: 'tandem_checkpoint_lag_seconds_bucket{node="fra-1",site="fra",le="+Inf"}', values: 0+100x60}
      - {series: 'tandem_checkpoint_lag_seconds_bucket{node="ams-1",site="ams",le="0.05"}', values: 0+100x60}
      - {series: 'tandem_checkpoint_lag_seconds_bucket{node="ams-1",site="ams",le="+Inf"}', values: 0+100x60}
      - {series: 'tandem_checkpoints_late_total{node="lon-1",site="lon"}', values: 0+10x60}
      - {series: 'tandem_call_attempts_total{trunk="acme",direction="ingress",node="lon-1",site="lon"}', values: 0+100x60}
      - {series: 'tandem_checkpoints_late_total{node="ams-1",site="ams"}', values: 0+1x60}
      - {series: 'tandem_call_attempts_total{trunk="acme",direction="ingress",node="ams-1",site="ams"}', values: 0+100x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="CheckpointLagHigh",alertstate="firing",severity="ticket",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CheckpointLagHigh",alertstate="firing",severity="ticket",site="lon"}
            value: 1

  - name: takeovers that fail, and calls that had ended by themselves
    interval: 10s
    input_series:
      - {series: 'tandem_takeover_calls_total{result="kept",node="lon-1",site="lon"}', values: 0x10 100x20}
      - {series: 'tandem_takeover_calls_total{result="silent",node="lon-1",site="lon"}', values: 0x10 40x20}
      - {series: 'tandem_takeover_calls_total{result="kept",node="ams-1",site="ams"}', values: 0x10 100x20}
      - {series: 'tandem_takeover_calls_total{result="ended",node="ams-1",site="ams"}', values: 0x10 40x20}
      - {series: 'tandem_takeover_calls_total{result="silent",node="ams-1",site="ams"}', values: 0x10 1x20}
      - {series: 'tandem_takeover_calls_total{result="kept",node="fra-1",site="fra"}', values: 0x10 1000x20}
      - {series: 'tandem_takeover_calls_total{result="silent",node="fra-1",site="fra"}', values: 0x10 12x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="TakeoversFail",alertstate="firing",severity="ticket",site="lon"}
            value: 1

  - name: records that pile up, a burst that is written, and a heap that shrinks
    interval: 10s
    input_series:
      - {series: 'tandem_cdr_pending{node="fra-1",site="fra"}', values: 0+200x60}
      - {series: 'tandem_cdr_pending{node="lon-1",site="lon"}', values: 0x10 5000 5000 100x50}
      - {series: 'tandem_cdr_pending{node="ams-1",site="ams"}', values: 90000-1000x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="CdrOutboxGrows",alertstate="firing",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: records that cannot be stored, and a node that failed before it was started again
    interval: 10s
    input_series:
      - {series: 'tandem_cdr_failed_total{node="fra-1",site="fra"}', values: 0x10 3x50}
      - {series: 'tandem_cdr_sync_failed_total{node="ams-1",site="ams"}', values: 0x10 1x50}
      - {series: 'tandem_cdr_failed_total{node="lon-1",site="lon"}', values: 3x10 0x50}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="CdrFailed",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CdrFailed",alertstate="firing",node="ams-1",severity="page",site="ams"}
            value: 1
      - {expr: 'ALERTS', eval_time: 8m, exp_samples: []}

  - name: a disk that takes no records, and one that hesitated
    interval: 10s
    input_series:
      - {series: 'tandem_cdr_storing{node="fra-1",site="fra"}', values: 1x10 0x20}
      - {series: 'tandem_cdr_storing{node="lon-1",site="lon"}', values: 1x10 0 1x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m40s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m30s
        exp_samples:
          - labels: ALERTS{alertname="CdrNotStoring",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1

  - name: records without a copy for minutes, and for seconds
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x30}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 1x30}
      - {series: 'tandem_cdr_unreplicated_seconds{node="fra-1",site="fra"}', values: 0+10x30}
      - {series: 'tandem_cdr_unreplicated_seconds{node="lon-1",site="lon"}', values: 0x10 10 20 0x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m20s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="CdrNotCopied",alertstate="firing",node="fra-1",severity="ticket",site="fra"}
            value: 1

  - name: a CDR sink that is down, one that rejects a row, and one with a short outage
    interval: 1m
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_cdr_sink_lag_seconds{node="fra-1",site="fra",sink="postgres"}', values: 0+60x30}
      - {series: 'tandem_cdr_sink_unreplicated_rows{node="fra-1",site="fra",sink="postgres"}', values: 0x10 100+100x20}
      - {series: 'tandem_cdr_sink_rejected_total{node="fra-1",site="fra",sink="http"}', values: 0x12 1x18}
      - {series: 'tandem_cdr_sink_lag_seconds{node="fra-1",site="fra",sink="kafka"}', values: 0+60x8 0x22}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="CdrSinkBehind",alertstate="firing",node="fra-1",severity="ticket",sink="postgres",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CdrSinkBacklogNotReplicated",alertstate="firing",node="fra-1",severity="page",sink="postgres",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CdrSinkRejects",alertstate="firing",node="fra-1",severity="ticket",sink="http",site="fra"}
            value: 1

  - name: long silence in calls that were taken over, short silence, and long silence in a few
    interval: 10s
    input_series:
      - {series: 'tandem_media_gap_seconds_bucket{node="lon-1",site="lon",le="3"}', values: 0x10 50x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="lon-1",site="lon",le="5"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="lon-1",site="lon",le="+Inf"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_count{node="lon-1",site="lon"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="ams-1",site="ams",le="2"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="ams-1",site="ams",le="+Inf"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_count{node="ams-1",site="ams"}', values: 0x10 100x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="fra-1",site="fra",le="3"}', values: 0x10 0x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="fra-1",site="fra",le="5"}', values: 0x10 3x20}
      - {series: 'tandem_media_gap_seconds_bucket{node="fra-1",site="fra",le="+Inf"}', values: 0x10 3x20}
      - {series: 'tandem_media_gap_seconds_count{node="fra-1",site="fra"}', values: 0x10 3x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: ALERTS{alertname="MediaGapLong",alertstate="firing",severity="ticket",site="lon"}
            value: 1
  - name: a repair does not finish, and the history loses two days
    interval: 1m
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x40}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x40}
      - {series: 'tandem_sole_copies{node="fra-1",site="fra",kind="recordings"}', values: 7x40}
      - {series: 'tandem_history_gaps{node="fra-1",site="fra"}', values: 0x20 2x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 25m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: ALERTS{alertname="TooFewCopies",alertstate="firing",kind="recordings",node="fra-1",severity="ticket",site="fra"}
            value: 1
          - labels: ALERTS{alertname="CdrHistoryLost",alertstate="firing",severity="ticket"}
            value: 1
  - name: a bucket fails, and later the disk is full too
    interval: 1m
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x30}
      - {series: 'tandem_recording_failures_total{node="fra-1",site="fra",storage="bucket"}', values: 0x10 12+12x20}
      - {series: 'tandem_recording_lost_seconds_total{node="fra-1",site="fra"}', values: 0x17 60+60x13}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="RecordingStorageFailing",alertstate="firing",node="fra-1",severity="ticket",site="fra",storage="bucket"}
            value: 1
          - labels: ALERTS{alertname="RecordingLost",alertstate="firing",node="fra-1",severity="page",site="fra"}
            value: 1
