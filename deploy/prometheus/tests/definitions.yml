# Numeric examples of ASR, NER, ACD, PDD, MOS and channel usage, as defined in rules/recording.yml.
rule_files: [../rules/recording.yml]
evaluation_interval: 10s
group_eval_order: [tandem-trunks-1m, tandem-trunks-5m, tandem-quality, tandem-trunks-1h, tandem-channels, tandem-nodes-seen]

tests:
  - name: ASR and NER, a trunk over two sites
    interval: 10s
    input_series:
      # Per second: 10 attempts each at fra and lon, with 5 and 7 answered. At fra, one each is busy, an unknown number,
      # unanswered, cancelled and declined. At lon, three get 503.
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+100x60}
      - {series: 'tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+50x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="486"}', values: 0+10x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="404"}', values: 0+10x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="480"}', values: 0+10x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="487"}', values: 0+10x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="603"}', values: 0+10x60}
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="egress",node="lon-1",site="lon"}', values: 0+100x60}
      - {series: 'tandem_calls_answered_total{trunk="alpha",direction="egress",node="lon-1",site="lon"}', values: 0+70x60}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="egress",node="lon-1",site="lon",sip_code="503"}', values: 0+30x60}
      # A trunk without attempts adds no series.
      - {series: 'tandem_call_attempts_total{trunk="idle",direction="egress",node="lon-1",site="lon"}', values: 0x60}
      - {series: 'tandem_calls_answered_total{trunk="idle",direction="egress",node="lon-1",site="lon"}', values: 0x60}
      - {series: 'tandem_call_failures_total{trunk="idle",direction="egress",node="lon-1",site="lon",sip_code="486"}', values: 7x60}
      - {series: 'tandem_mos_bucket{trunk="idle",direction="egress",node="lon-1",site="lon",le="+Inf"}', values: 7x60}
      - {series: 'tandem_calls_active{trunk="idle",direction="egress",node="lon-1",site="lon"}', values: 0x60}
      - {series: 'tandem_channels_used{trunk="idle",node="lon-1",site="lon"}', values: 0x60}
      - {series: 'tandem_channels_limit{trunk="idle",node="lon-1",site="lon"}', values: 10x60}
    promql_expr_test:
      - expr: round(trunk_direction_site:tandem_asr:ratio5m, 0.0001)
        eval_time: 9m
        exp_samples:
          - {labels: '{direction="egress",site="fra",trunk="alpha"}', value: 0.5}
          - {labels: '{direction="egress",site="lon",trunk="alpha"}', value: 0.7}
      - expr: round(trunk_direction_site:tandem_ner:ratio5m, 0.0001)
        eval_time: 9m
        exp_samples:
          - {labels: '{direction="egress",site="fra",trunk="alpha"}', value: 0.9}
          - {labels: '{direction="egress",site="lon",trunk="alpha"}', value: 0.7}
      - expr: trunk_direction:tandem_ner:ratio5m
        eval_time: 9m
        exp_samples:
          - {labels: 'trunk_direction:tandem_ner:ratio5m{direction="egress",trunk="alpha"}', value: 0.8}
      - expr: trunk_direction:tandem_calls_undelivered:ratio5m
        eval_time: 9m
        exp_samples:
          - {labels: 'trunk_direction:tandem_calls_undelivered:ratio5m{direction="egress",trunk="alpha"}', value: 0.2}
      - expr: trunk_direction_site:tandem_call_attempts:rate5m
        eval_time: 9m
        exp_samples:
          - {labels: 'trunk_direction_site:tandem_call_attempts:rate5m{direction="egress",site="fra",trunk="alpha"}', value: 10}
          - {labels: 'trunk_direction_site:tandem_call_attempts:rate5m{direction="egress",site="lon",trunk="alpha"}', value: 10}
      - {expr: '{__name__=~".+:.+",trunk="idle"}', eval_time: 9m, exp_samples: []}

  - name: ACD, and quantiles of PDD and MOS
    interval: 10s
    input_series:
      - {series: 'tandem_call_duration_seconds_sum{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+1200x100}
      - {series: 'tandem_call_duration_seconds_count{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+10x100}
      - {series: 'tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="1"}', values: 0+10x100}
      - {series: 'tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="2"}', values: 0+20x100}
      - {series: 'tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="+Inf"}', values: 0+20x100}
      - {series: 'tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="3"}', values: 0+2x100}
      - {series: 'tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="4"}', values: 0+10x100}
      - {series: 'tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="+Inf"}', values: 0+10x100}
      - {series: 'tandem_mos_sum{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+36x100}
      - {series: 'tandem_mos_count{trunk="alpha",direction="egress",node="fra-1",site="fra"}', values: 0+10x100}
    promql_expr_test:
      - expr: trunk_direction_site:tandem_call_duration_seconds:avg_15m
        eval_time: 16m
        exp_samples: [{labels: 'trunk_direction_site:tandem_call_duration_seconds:avg_15m{direction="egress",site="fra",trunk="alpha"}', value: 120}]
      - expr: trunk_direction:tandem_post_dial_delay_seconds:p50_5m
        eval_time: 16m
        exp_samples: [{labels: 'trunk_direction:tandem_post_dial_delay_seconds:p50_5m{direction="egress",trunk="alpha"}', value: 1}]
      - expr: trunk_direction:tandem_post_dial_delay_seconds:p95_5m
        eval_time: 16m
        exp_samples: [{labels: 'trunk_direction:tandem_post_dial_delay_seconds:p95_5m{direction="egress",trunk="alpha"}', value: 1.9}]
      - expr: trunk_direction:tandem_mos:p10_5m
        eval_time: 16m
        exp_samples: [{labels: 'trunk_direction:tandem_mos:p10_5m{direction="egress",trunk="alpha"}', value: 1.5}]
      - expr: trunk_direction:tandem_mos:avg_5m
        eval_time: 16m
        exp_samples: [{labels: 'trunk_direction:tandem_mos:avg_5m{direction="egress",trunk="alpha"}', value: 3.6}]

  - name: channel use over the cluster, and no limit is no ratio
    interval: 10s
    input_series:
      - {series: 'tandem_channels_used{trunk="alpha",node="fra-1",site="fra"}', values: 30x10}
      - {series: 'tandem_channels_used{trunk="alpha",node="lon-1",site="lon"}', values: 20x10}
      - {series: 'tandem_channels_limit{trunk="alpha",node="fra-1",site="fra"}', values: 100x10}
      - {series: 'tandem_channels_limit{trunk="alpha",node="lon-1",site="lon"}', values: 100x10}
      - {series: 'tandem_channels_used{trunk="free",node="fra-1",site="fra"}', values: 30x10}
      - {series: 'tandem_channels_limit{trunk="free",node="fra-1",site="fra"}', values: 0x10}
    promql_expr_test:
      - expr: trunk:tandem_channels_used:ratio
        eval_time: 1m
        exp_samples: [{labels: 'trunk:tandem_channels_used:ratio{trunk="alpha"}', value: 0.5}]

  - name: what the others hear of a node
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 0x10}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 0x10}
      - {series: 'tandem_node_up{peer="fra-1",node="ams-1",site="ams"}', values: 0x10}
      - {series: 'tandem_node_up{peer="lon-1",node="ams-1",site="ams"}', values: 1x10}
    promql_expr_test:
      - expr: node:tandem_down:bool
        eval_time: 1m
        exp_samples: [{labels: 'node:tandem_down:bool{job="tandem",node="fra-1",site="fra"}', value: 0}]
