# Tests for the trunk alerts. Each has a case that fires and a similar one that does not. `ALERTS{alertstate="firing"}`
# matches the exact set, so an unexpected extra alert also fails the test. Samples are ten seconds apart. The first case
# has a full hour of history, and the others have twenty minutes.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 10s
group_eval_order: [tandem-trunks-1m, tandem-trunks-5m, tandem-quality, tandem-trunks-1h, tandem-channels, tandem-nodes-seen,
                   tandem-partners, tandem-trends, tandem-audio, tandem-credit, tandem-nodes, tandem-calls]

tests:
  - name: a partner answers 503 for a minute, and the right alert is there within that minute
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x500
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+12x420 5040x5 5052+12x70
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="486"}
        values: 0+8x420 3360x5 3368+8x70
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x420 20+20x5 120x70
      # The other carrier is healthy and must not alert.
      - series: tandem_call_attempts_total{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+20x500
      - series: tandem_calls_answered_total{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+12x500
      - series: tandem_call_failures_total{trunk="beta",direction="egress",node="fra-1",site="fra",sip_code="486"}
        values: 0+8x500
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []
      # The condition holds after thirty seconds, but must persist before the alert fires.
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m30s
        exp_samples: []
      # Fifty seconds after the first 503.
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m50s
        exp_samples:
          - labels: ALERTS{alertname="TrunkNerFell",alertstate="firing",direction="egress",severity="page",trunk="alpha",window="1m"}
            value: 1
      # The alert clears two minutes after the last 503.
      - expr: ALERTS{alertstate="firing"}
        eval_time: 73m
        exp_samples: []
    alert_rule_test:
      - alertname: TrunkNerFell
        eval_time: 70m50s
        exp_alerts:
          - exp_labels: {trunk: alpha, direction: egress, severity: page, window: 1m}
            exp_annotations:
              summary: "NER on trunk alpha has fallen to 16.67%"
              description: >-
                NER on calls to alpha is more than 30 % below its level of the last hour. Check which SIP code is rising
                on the Trunks and partners dashboard and contact the carrier. If it persists, route the traffic to
                another trunk.
              runbook_url: /consoles/alerts.html#trunknerfell

  - name: ten seconds of 503 wake nobody
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x200
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x120 2400 2420+20x70
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 20x71
    promql_expr_test:
      - {expr: 'ALERTS{alertname="TrunkNerFell"}', eval_time: 20m20s, exp_samples: []}
      - {expr: 'ALERTS{alertname="TrunkNerFell"}', eval_time: 21m, exp_samples: []}

  - name: six calls a minute say nothing within a minute, nor does a trunk that is new; twelve a minute for five minutes do
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="small",direction="egress",node="fra-1",site="fra"}
        values: 0+1x200
      - series: tandem_calls_answered_total{trunk="small",direction="egress",node="fra-1",site="fra"}
        values: 0+1x120 120x5 121+1x70
      - series: tandem_call_failures_total{trunk="small",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 1+1x5 6x70
      # Half of this trunk's calls always fail, so twelve failures in a row are not significant.
      - series: tandem_call_attempts_total{trunk="half",direction="egress",node="fra-1",site="fra"}
        values: 0+6x200
      - series: tandem_calls_answered_total{trunk="half",direction="egress",node="fra-1",site="fra"}
        values: 0+3x120 360x1 363+3x77
      - series: tandem_call_failures_total{trunk="half",direction="egress",node="fra-1",site="fra",sip_code="404"}
        values: 0+3x120 366 372 375+3x77
      # One hundred calls in total are too few for a baseline.
      - series: tandem_call_attempts_total{trunk="fresh",direction="egress",node="fra-1",site="fra"}
        values: 0+1x120 140+20x79
      - series: tandem_calls_answered_total{trunk="fresh",direction="egress",node="fra-1",site="fra"}
        values: 0+1x120 120x80
      - series: tandem_call_failures_total{trunk="fresh",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 20+20x79
      - series: tandem_call_attempts_total{trunk="slow",direction="egress",node="fra-1",site="fra"}
        values: 0+2x200
      - series: tandem_calls_answered_total{trunk="slow",direction="egress",node="fra-1",site="fra"}
        values: 0+2x120 240x80
      - series: tandem_call_failures_total{trunk="slow",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 2+2x79
      # Fifteen calls in five minutes are too few.
      - series: tandem_call_attempts_total{trunk="fading",direction="egress",node="fra-1",site="fra"}
        values: 0+2x60 120.5+0.5x139
      - series: tandem_calls_answered_total{trunk="fading",direction="egress",node="fra-1",site="fra"}
        values: 0+2x60 120.5+0.5x59 150x79
      - series: tandem_call_failures_total{trunk="fading",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 0.5+0.5x79
      # Half of this trunk's calls always fail. At this volume, 100 seconds of failures are not significant.
      - series: tandem_call_attempts_total{trunk="coin",direction="egress",node="fra-1",site="fra"}
        values: 0+2x200
      - series: tandem_calls_answered_total{trunk="coin",direction="egress",node="fra-1",site="fra"}
        values: 0+1x120 120x9 121+1x70
      - series: tandem_call_failures_total{trunk="coin",direction="egress",node="fra-1",site="fra",sip_code="404"}
        values: 0+1x120 122+2x9 141+1x70
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing", alertname="TrunkNerFell"}', eval_time: 21m50s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m50s, exp_samples: []}
      - expr: ALERTS{alertstate="firing", alertname="TrunkNerFell"}
        eval_time: 24m
        exp_samples:
          - labels: ALERTS{alertname="TrunkNerFell",alertstate="firing",direction="egress",severity="page",trunk="slow",window="5m"}
            value: 1

  - name: a node that starts again, and a site that is killed, are no fault of a partner
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x120 20+20x80
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+12x120 12+12x80
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="486"}
        values: 0+8x120 8+8x80
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="lon-1",site="lon"}
        values: 0+20x120 stale
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="lon-1",site="lon"}
        values: 0+12x120 stale
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="lon-1",site="lon",sip_code="486"}
        values: 0+8x120 stale
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 20m20s, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 21m, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 26m, exp_samples: []}

  - name: traffic that grows tenfold in a step answers later than it comes, and fails nobody
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+5x120 650+50x80
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+3x122 396+30x78
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="486"}
        values: 0+1x121 131+10x79
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0+1x124 134+10x76
      # Traffic grows fortyfold, and callees take forty seconds to answer.
      - series: tandem_call_attempts_total{trunk="steep",direction="egress",node="fra-1",site="fra"}
        values: 0+5x120 800+200x80
      - series: tandem_calls_answered_total{trunk="steep",direction="egress",node="fra-1",site="fra"}
        values: 0+5x124 820+200x76
      - series: tandem_call_failures_total{trunk="steep",direction="egress",node="fra-1",site="fra",sip_code="486"}
        values: 0x201
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 22m, exp_samples: []}
      - {expr: 'round(trunk_direction:tandem_ner:ratio1m{trunk="alpha"}, 0.001)', eval_time: 20m20s, exp_samples: [{labels: '{direction="egress",trunk="alpha"}', value: 0.325}]}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m30s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 21m, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 23m, exp_samples: []}

  - name: calls that find no channel are refused without an attempt, which says nothing of the partner
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x200
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x200
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="503"}
        values: 0x120 20+20x80
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 21m, exp_samples: []}

  - name: people answer less, but the calls are delivered
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+20x300
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+12x150 1802+2x100
      - series: tandem_call_failures_total{trunk="alpha",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0+8x150 1218+18x100
      # A small fall is normal daily variation.
      - series: tandem_call_attempts_total{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+20x300
      - series: tandem_calls_answered_total{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+12x150 1810+10x100
      - series: tandem_call_failures_total{trunk="beta",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0+8x150 1210+10x100
      # Thirty calls in five minutes are too few.
      - series: tandem_call_attempts_total{trunk="fading",direction="egress",node="fra-1",site="fra"}
        values: 0+4x100 401+1x199
      - series: tandem_calls_answered_total{trunk="fading",direction="egress",node="fra-1",site="fra"}
        values: 0+4x100 401+1x49 450x149
      - series: tandem_call_failures_total{trunk="fading",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0x150 1+1x149
      # Half of this trunk's calls are always unanswered, so 100 seconds without an answer are not significant.
      - series: tandem_call_attempts_total{trunk="coin",direction="egress",node="fra-1",site="fra"}
        values: 0+2x300
      - series: tandem_calls_answered_total{trunk="coin",direction="egress",node="fra-1",site="fra"}
        values: 0+1x150 150x9 151+1x130
      - series: tandem_call_failures_total{trunk="coin",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0+1x150 152+2x9 171+1x130
      # One hundred calls in total are too few for a baseline.
      - series: tandem_call_attempts_total{trunk="fresh",direction="egress",node="fra-1",site="fra"}
        values: 0+1x150 152+2x149
      - series: tandem_calls_answered_total{trunk="fresh",direction="egress",node="fra-1",site="fra"}
        values: 0+1x150 150x149
      - series: tandem_call_failures_total{trunk="fresh",direction="egress",node="fra-1",site="fra",sip_code="480"}
        values: 0x150 2+2x149
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 27m, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 25m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: ALERTS{alertname="TrunkAsrFell",alertstate="firing",direction="egress",severity="ticket",trunk="alpha"}
            value: 1

  - name: calls of a partner are not delivered any more
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="acme-pbx",direction="ingress",node="fra-1",site="fra"}
        values: 0+20x200
      - series: tandem_calls_answered_total{trunk="acme-pbx",direction="ingress",node="fra-1",site="fra"}
        values: 0+20x120 2400x80
      - series: tandem_call_failures_total{trunk="acme-pbx",direction="ingress",node="fra-1",site="fra",sip_code="404"}
        values: 0x120 20+20x79
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 20m30s, exp_samples: []}
      - {expr: 'ALERTS', eval_time: 20m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m50s
        exp_samples:
          - labels: ALERTS{alertname="TrunkIngressNerFell",alertstate="firing",direction="ingress",severity="ticket",trunk="acme-pbx"}
            value: 1

  - name: a new trunk that delivers nothing, and one of which five calls failed
    interval: 10s
    input_series:
      - series: tandem_call_attempts_total{trunk="new",direction="egress",node="fra-1",site="fra"}
        values: 0+1x60
      - series: tandem_calls_answered_total{trunk="new",direction="egress",node="fra-1",site="fra"}
        values: 0x60
      - series: tandem_call_failures_total{trunk="new",direction="egress",node="fra-1",site="fra",sip_code="403"}
        values: 0+1x60
      - series: tandem_call_attempts_total{trunk="rare",direction="egress",node="fra-1",site="fra"}
        values: 0 0 1 2 3 4 5x54
      - series: tandem_calls_answered_total{trunk="rare",direction="egress",node="fra-1",site="fra"}
        values: 0x60
      - series: tandem_call_failures_total{trunk="rare",direction="egress",node="fra-1",site="fra",sip_code="403"}
        values: 0 0 1 2 3 4 5x54
      # Calls that are still ringing do not count as failures.
      - series: tandem_call_attempts_total{trunk="rings",direction="egress",node="fra-1",site="fra"}
        values: 0+1x60
      - series: tandem_calls_answered_total{trunk="rings",direction="egress",node="fra-1",site="fra"}
        values: 0x60
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m30s, exp_samples: []}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m40s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: ALERTS{alertname="TrunkDeliversNothing",alertstate="firing",direction="egress",severity="page",trunk="new"}
            value: 1

  - name: callers wait 14 s for ringing; three such calls say nothing
    interval: 10s
    input_series:
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="10"}
        values: 0+1x60
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="15"}
        values: 0+10x60
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+10x60
      - series: tandem_post_dial_delay_seconds_count{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+10x60
      - series: tandem_post_dial_delay_seconds_bucket{trunk="rare",direction="egress",node="fra-1",site="fra",le="10"}
        values: 0x60
      - series: tandem_post_dial_delay_seconds_bucket{trunk="rare",direction="egress",node="fra-1",site="fra",le="15"}
        values: 0 1 2 3x57
      - series: tandem_post_dial_delay_seconds_bucket{trunk="rare",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0 1 2 3x57
      - series: tandem_post_dial_delay_seconds_count{trunk="rare",direction="egress",node="fra-1",site="fra"}
        values: 0 1 2 3x57
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="TrunkPddHigh",alertstate="firing",direction="egress",severity="ticket",trunk="alpha"}
            value: 1
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="TrunkPddHigh",alertstate="firing",direction="egress",severity="ticket",trunk="alpha"}
            value: 1

  - name: ringing after 6 s where it took one, and after 3 s where it took one
    interval: 10s
    input_series:
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="1"}
        values: 0+10x150 1500x80
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="5"}
        values: 0+10x150 1500x80
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="7.5"}
        values: 0+10x230
      - series: tandem_post_dial_delay_seconds_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+10x230
      - series: tandem_post_dial_delay_seconds_count{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+10x230
      - series: tandem_post_dial_delay_seconds_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="1"}
        values: 0+10x150 1500x80
      - series: tandem_post_dial_delay_seconds_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="3"}
        values: 0+10x230
      - series: tandem_post_dial_delay_seconds_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+10x230
      - series: tandem_post_dial_delay_seconds_count{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+10x230
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 24m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 33m
        exp_samples:
          - labels: ALERTS{alertname="TrunkPddHigh",alertstate="firing",direction="egress",severity="ticket",trunk="alpha"}
            value: 1

  - name: one-way audio and no audio, each against a trunk on which it happens now and then
    interval: 10s
    input_series:
      - series: tandem_calls_answered_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+10x60
      - series: tandem_media_one_way_total{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0x30 3+3x29
      - series: tandem_calls_answered_total{trunk="beta",direction="egress",node="lon-1",site="lon"}
        values: 0+10x60
      - series: tandem_media_silent_total{trunk="beta",direction="egress",node="lon-1",site="lon"}
        values: 0x30 3+3x29
      - series: tandem_calls_answered_total{trunk="big",direction="egress",node="fra-1",site="fra"}
        values: 0+300x60
      - series: tandem_media_one_way_total{trunk="big",direction="egress",node="fra-1",site="fra"}
        values: 0x30 3+3x29
      - series: tandem_media_silent_total{trunk="big",direction="egress",node="fra-1",site="fra"}
        values: 0x30 3+3x29
      - series: tandem_calls_answered_total{trunk="small",direction="egress",node="fra-1",site="fra"}
        values: 0+0.1x60
      - series: tandem_media_one_way_total{trunk="small",direction="egress",node="fra-1",site="fra"}
        values: 0x30 2x29
      - series: tandem_media_silent_total{trunk="small",direction="egress",node="fra-1",site="fra"}
        values: 0x30 2x29
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 5m, exp_samples: []}
      # Thirty seconds after the first.
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m30s
        exp_samples:
          - labels: ALERTS{alertname="TrunkOneWayAudio",alertstate="firing",direction="egress",severity="page",trunk="alpha"}
            value: 1
          - labels: ALERTS{alertname="TrunkNoAudio",alertstate="firing",direction="egress",severity="page",trunk="beta"}
            value: 1

  - name: half of the calls of a trunk sound bad; of another it is a tenth; of a third there are few
    interval: 10s
    input_series:
      - series: tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="3"}
        values: 0+6x60
      - series: tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="4.2"}
        values: 0+10x60
      - series: tandem_mos_bucket{trunk="alpha",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+10x60
      - series: tandem_mos_count{trunk="alpha",direction="egress",node="fra-1",site="fra"}
        values: 0+10x60
      - series: tandem_mos_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="3"}
        values: 0+1x60
      - series: tandem_mos_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="4.2"}
        values: 0+10x60
      - series: tandem_mos_bucket{trunk="beta",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+10x60
      - series: tandem_mos_count{trunk="beta",direction="egress",node="fra-1",site="fra"}
        values: 0+10x60
      - series: tandem_mos_bucket{trunk="rare",direction="egress",node="fra-1",site="fra",le="3"}
        values: 0+0.1x60
      - series: tandem_mos_bucket{trunk="rare",direction="egress",node="fra-1",site="fra",le="+Inf"}
        values: 0+0.1x60
      - series: tandem_mos_count{trunk="rare",direction="egress",node="fra-1",site="fra"}
        values: 0+0.1x60
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m30s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: ALERTS{alertname="TrunkMosLow",alertstate="firing",direction="egress",severity="ticket",trunk="alpha"}
            value: 1

  - name: channels over all sites against the limit, which every node says
    interval: 10s
    input_series:
      - series: tandem_channels_used{trunk="alpha",node="fra-1",site="fra"}
        values: 50x30
      - series: tandem_channels_used{trunk="alpha",node="lon-1",site="lon"}
        values: 45x30
      - series: tandem_channels_limit{trunk="alpha",node="fra-1",site="fra"}
        values: 100x30
      - series: tandem_channels_limit{trunk="alpha",node="lon-1",site="lon"}
        values: 100x30
      - series: tandem_channels_used{trunk="beta",node="fra-1",site="fra"}
        values: 80x30
      - series: tandem_channels_limit{trunk="beta",node="fra-1",site="fra"}
        values: 100x30
      - series: tandem_channels_used{trunk="free",node="fra-1",site="fra"}
        values: 5000x30
      - series: tandem_channels_limit{trunk="free",node="fra-1",site="fra"}
        values: 0x30
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="TrunkChannelsNearLimit",alertstate="firing",severity="ticket",trunk="alpha"}
            value: 1

  - name: a trunk that is full, and wavers as calls end and others come
    interval: 10s
    input_series:
      - series: tandem_channels_used{trunk="alpha",node="fra-1",site="fra"}
        values: 16 20 17 18 16 20 17 18 16 20 17 18 16 20 17 18 16 20 17 18 16 20 17 18 16 20 17 18 16 20 17 18
      - series: tandem_channels_limit{trunk="alpha",node="fra-1",site="fra"}
        values: 20x32
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="TrunkChannelsNearLimit",alertstate="firing",severity="ticket",trunk="alpha"}
            value: 1

  - name: gateways, down at one site, at all, and the only one of a trunk
    interval: 10s
    input_series:
      # One of two gateways is down at one of two sites.
      - {series: 'tandem_gateway_up{trunk="alpha",gateway="a1:5060",node="fra-1",site="fra"}', values: 1x5 0x25}
      - {series: 'tandem_gateway_up{trunk="alpha",gateway="a1:5060",node="lon-1",site="lon"}', values: 1x30}
      - {series: 'tandem_gateway_up{trunk="alpha",gateway="a2:5060",node="fra-1",site="fra"}', values: 1x30}
      # One of two gateways is down at all sites.
      - {series: 'tandem_gateway_up{trunk="beta",gateway="b1:5060",node="fra-1",site="fra"}', values: 1x5 0x25}
      - {series: 'tandem_gateway_up{trunk="beta",gateway="b1:5060",node="lon-1",site="lon"}', values: 1x5 0x25}
      - {series: 'tandem_gateway_up{trunk="beta",gateway="b2:5060",node="lon-1",site="lon"}', values: 1x30}
      # All gateways are down.
      - {series: 'tandem_gateway_up{trunk="gamma",gateway="c1:5060",node="fra-1",site="fra"}', values: 1x5 0x25}
      - {series: 'tandem_gateway_up{trunk="gamma",gateway="c1:5060",node="lon-1",site="lon"}', values: 1x5 0x25}
      # A single missed check.
      - {series: 'tandem_gateway_up{trunk="delta",gateway="d1:5060",node="fra-1",site="fra"}', values: 1x5 0 1x25}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1m10s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: ALERTS{alertname="GatewayDownAtSite",alertstate="firing",gateway="a1:5060",severity="ticket",site="fra",trunk="alpha"}
            value: 1
          - labels: ALERTS{alertname="GatewayDown",alertstate="firing",gateway="b1:5060",severity="ticket",trunk="beta"}
            value: 1
          - labels: ALERTS{alertname="TrunkUnreachable",alertstate="firing",severity="page",trunk="gamma"}
            value: 1

  - name: a node that starts again says nothing of a gateway at first, and ends no alert by that
    interval: 10s
    input_series:
      - {series: 'tandem_gateway_up{trunk="gamma",gateway="c1:5060",node="fra-1",site="fra"}', values: 0x60}
      - {series: 'tandem_gateway_up{trunk="gamma",gateway="c1:5060",node="lon-1",site="lon"}', values: 0x20 stale _x6 0x34}
      # This gateway has recovered, and counts as up as soon as it responds.
      - {series: 'tandem_gateway_up{trunk="delta",gateway="d1:5060",node="fra-1",site="fra"}', values: 0x60}
      - {series: 'tandem_gateway_up{trunk="delta",gateway="d1:5060",node="lon-1",site="lon"}', values: 0x20 stale _ 1x40}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing", alertname="TrunkUnreachable"}
        eval_time: 3m40s
        exp_samples:
          - labels: ALERTS{alertname="TrunkUnreachable",alertstate="firing",severity="page",trunk="gamma"}
            value: 1
          - labels: ALERTS{alertname="TrunkUnreachable",alertstate="firing",severity="page",trunk="delta"}
            value: 1
      - expr: ALERTS{alertstate="firing", alertname="TrunkUnreachable"}
        eval_time: 4m30s
        exp_samples:
          - labels: ALERTS{alertname="TrunkUnreachable",alertstate="firing",severity="page",trunk="gamma"}
            value: 1

  - name: a partner that does not register us any more, and one whose registration moves to another node
    interval: 10s
    input_series:
      - {series: 'tandem_trunk_registered{trunk="alpha",node="fra-1",site="fra"}', values: 1x10 0x30}
      - {series: 'tandem_trunk_registered{trunk="alpha",node="lon-1",site="lon"}', values: 0x40}
      - {series: 'tandem_trunk_registered{trunk="beta",node="fra-1",site="fra"}', values: 1x10 0x30}
      - {series: 'tandem_trunk_registered{trunk="beta",node="lon-1",site="lon"}', values: 0x11 1x29}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m20s, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="TrunkNotRegistered",alertstate="firing",severity="page",trunk="alpha"}', value: 1}
