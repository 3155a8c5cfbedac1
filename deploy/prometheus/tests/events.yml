# Tests for the alerts on events and webhooks.
rule_files: [../rules/alerts.yml]
evaluation_interval: 1m

tests:
  - name: a webhook that stays behind on two nodes in turn, one that recovers, and events that expire
    interval: 1m
    input_series:
      - {series: 'tandem_webhook_lag_seconds{webhook="down",node="fra-1",site="fra"}', values: 0+60x8 stale}
      - {series: 'tandem_webhook_lag_seconds{webhook="down",node="lon-1",site="lon"}', values: _x9 540+60x12}
      - {series: 'tandem_webhook_lag_seconds{webhook="restarted",node="fra-1",site="fra"}', values: 0+60x9 0x12}
      - {series: 'tandem_events_lost_total{node="lon-1",site="lon"}', values: 0x17 3x4}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"WebhookBehind|EventsLost"}', eval_time: 10m, exp_samples: []}
      - expr: ALERTS{alertname=~"WebhookBehind|EventsLost"}
        eval_time: 20m
        exp_samples:
          - labels: ALERTS{alertname="WebhookBehind",alertstate="firing",severity="ticket",webhook="down"}
            value: 1
          - labels: ALERTS{alertname="EventsLost",alertstate="firing",node="lon-1",severity="ticket",site="lon"}
            value: 1
