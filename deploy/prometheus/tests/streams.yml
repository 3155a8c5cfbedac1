# Tests for the alert on audio streams.
rule_files: [../rules/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a stream that works, one with its first failure, and one that fails again
    interval: 1m
    input_series:
      - {series: 'tandem_stream_connections_total{stream="works",result="opened"}', values: 0+5x40}
      - {series: 'tandem_stream_connections_total{stream="first",result="failed"}', values: _x20 1x20}
      - {series: 'tandem_stream_connections_total{stream="again",result="lost"}', values: 2x20 3x20}
    promql_expr_test:
      - {expr: 'ALERTS{alertname="StreamFailing"}', eval_time: 15m, exp_samples: []}
      - expr: ALERTS{alertname="StreamFailing"}
        eval_time: 25m
        exp_samples:
          - labels: ALERTS{alertname="StreamFailing",alertstate="firing",severity="ticket",stream="first"}
            value: 1
          - labels: ALERTS{alertname="StreamFailing",alertstate="firing",severity="ticket",stream="again"}
            value: 1
      - {expr: 'ALERTS{alertname="StreamFailing"}', eval_time: 35m, exp_samples: []}
