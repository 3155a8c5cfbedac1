# Tests for alerts that compare with the previous hour. They use one-minute evaluation steps to keep the run short.
rule_files: [../rules/recording.yml, ../rules/alerts.yml]
evaluation_interval: 1m
group_eval_order: [tandem-trunks-1m, tandem-trunks-5m, tandem-quality, tandem-trunks-1h, tandem-channels, tandem-nodes-seen,
                   tandem-partners, tandem-trends, tandem-audio, tandem-credit, tandem-nodes, tandem-calls]

tests:
  - name: nobody calls any more and half of the phones are gone; another night it only grows late
    interval: 1m
    input_series:
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="ingress",node="fra-1",site="fra"}', values: 0+60x90 5400x40}
      - {series: 'tandem_registrations{node="fra-1",site="fra"}', values: 40x90 5x40}
      - {series: 'tandem_registrations{node="lon-1",site="lon"}', values: 10x90 12x40}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 90m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 98m
        exp_samples:
          - {labels: 'ALERTS{alertname="CallsStopped",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="PhonesGone",alertstate="firing",severity="page"}', value: 1}

  - name: a change takes the routes of all calls away
    interval: 10s
    input_series:
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="ingress",node="fra-1",site="fra"}', values: 0+10x60}
      - {series: 'tandem_calls_answered_total{trunk="alpha",direction="ingress",node="fra-1",site="fra"}', values: 0+7x30 210x30}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="ingress",sip_code="486",node="fra-1",site="fra"}', values: 0+3x30 90x30}
      - {series: 'tandem_call_failures_total{trunk="alpha",direction="ingress",sip_code="404",node="fra-1",site="fra"}', values: 0x30 0+10x30}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: ALERTS{alertstate="firing",alertname="CallsFail"}
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="CallsFail",alertstate="firing",severity="page"}', value: 1}

  - name: a site dies and others take its phones, and an evening
    interval: 1m
    input_series:
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="ingress",node="fra-1",site="fra"}', values: 0+60x60 3600+30x30 4500+15x40}
      - {series: 'tandem_registrations{node="fra-1",site="fra"}', values: 40x90 stale}
      - {series: 'tandem_registrations{node="lon-1",site="lon"}', values: 10x90 49x40}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[120m])', eval_time: 125m, exp_samples: []}

  - name: an account that spends its last money, one that has spent it, one that spends it by calls that are all up, and two that have plenty
    interval: 1m
    input_series:
      - {series: 'tandem_account_left{account="acme",node="fra-1",site="fra"}', values: 100-1x60}
      - {series: 'tandem_account_charged_total{account="acme",node="fra-1",site="fra"}', values: 500+1x60}
      - {series: 'tandem_account_left{account="empty",node="fra-1",site="fra"}', values: 1x5 0x55}
      - {series: 'tandem_account_charged_total{account="empty",node="fra-1",site="fra"}', values: 1+1x5 7x55}
      - {series: 'tandem_account_left{account="idle",node="fra-1",site="fra"}', values: 0x60}
      - {series: 'tandem_account_charged_total{account="idle",node="fra-1",site="fra"}', values: 9x60}
      - {series: 'tandem_account_left{account="rich",node="fra-1",site="fra"}', values: 9000-1x60}
      - {series: 'tandem_account_charged_total{account="rich",node="fra-1",site="fra"}', values: 500+1x60}
      - {series: 'tandem_account_left{account="talks",node="fra-1",site="fra"}', values: 30x60}
      - {series: 'tandem_account_charged_total{account="talks",node="fra-1",site="fra"}', values: 7x60}
      - {series: 'tandem_account_unbilled{account="talks",node="fra-1",site="fra"}', values: 0+0.3x60}
      - {series: 'tandem_account_unbilled{account="talks",node="lon-1",site="lon"}', values: 0+0.3x60}
      - {series: 'tandem_account_left{account="chats",node="fra-1",site="fra"}', values: 900x60}
      - {series: 'tandem_account_charged_total{account="chats",node="fra-1",site="fra"}', values: 7x60}
      - {series: 'tandem_account_unbilled{account="chats",node="lon-1",site="lon"}', values: 0+0.6x60}
      - {series: 'tandem_account_left_today{account="daily",node="fra-1",site="fra"}', values: 40-1x40 0x20}
      - {series: 'tandem_account_charged_total{account="daily",node="fra-1",site="fra"}', values: 500+1x40 540x20}
      - {series: 'tandem_account_left_today{account="careful",node="fra-1",site="fra"}', values: 90-1x60}
      - {series: 'tandem_account_charged_total{account="careful",node="fra-1",site="fra"}', values: 500+1x60}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - {labels: 'ALERTS{alertname="AccountRunsLow",account="acme",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountRunsLow",account="daily",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountRunsLow",account="empty",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountRunsLow",account="talks",alertstate="firing",severity="ticket"}', value: 1}

  - name: a node is left drained, a name is withdrawn, and a carrier does not follow a takeover
    interval: 1m
    input_series:
      - {series: 'tandem_node_drained{node="fra-1",site="fra"}', values: 1x64 0x10}
      - {series: 'tandem_node_drained{node="lon-1",site="lon"}', values: 1x30 0x44}
      - {series: 'tandem_dns_withdrawn_total{node="lon-1",site="lon"}', values: 0x9 1x65}
      - {series: 'tandem_takeover_failures_total{trunk="alpha",direction="egress",outcome="silent",node="lon-1"}', values: _x55 8x20}
      - {series: 'tandem_takeover_failures_total{trunk="beta",direction="egress",outcome="silent",node="lon-1"}', values: _x55 1x20}
      - {series: 'tandem_takeover_failures_total{trunk="beta",direction="egress",outcome="gone",node="lon-1"}', values: _x55 9x20}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 62m
        exp_samples:
          - {labels: 'ALERTS{alertname="NodeLeftDrained",alertstate="firing",node="fra-1",severity="ticket",site="fra"}', value: 1}
          - {labels: 'ALERTS{alertname="DnsNameWithdrawn",alertstate="firing",node="lon-1",severity="ticket",site="lon"}', value: 1}
          - {labels: 'ALERTS{alertname="TrunkTakeoversFail",alertstate="firing",outcome="silent",severity="ticket",trunk="alpha"}', value: 1}
      - {expr: ALERTS, eval_time: 72m, exp_samples: []}

  - name: the node that leads, registers with a carrier and has most calls and phones is not scraped
    interval: 1m
    input_series:
      - {series: 'up{job="tandem",node="fra-1",site="fra"}', values: 1x29 0x10}
      - {series: 'tandem_raft_leader{node="fra-1",site="fra"}', values: 1x29 stale}
      - {series: 'tandem_trunk_registered{trunk="alpha",node="fra-1",site="fra"}', values: 1x29 stale}
      - {series: 'tandem_registrations{node="fra-1",site="fra"}', values: 40x29 stale}
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="ingress",node="fra-1",site="fra"}', values: 0+600x29 stale}
      - {series: 'up{job="tandem",node="lon-1",site="lon"}', values: 1x40}
      - {series: 'tandem_node_up{peer="fra-1",node="lon-1",site="lon"}', values: 1x40}
      - {series: 'tandem_raft_leader{node="lon-1",site="lon"}', values: 0x40}
      - {series: 'tandem_trunk_registered{trunk="alpha",node="lon-1",site="lon"}', values: 0x40}
      - {series: 'tandem_registrations{node="lon-1",site="lon"}', values: 10x40}
      - {series: 'tandem_call_attempts_total{trunk="alpha",direction="ingress",node="lon-1",site="lon"}', values: 0x40}
    promql_expr_test:
      - {expr: 'count by (alertname) (ALERTS)', eval_time: 38m, exp_samples: [{labels: '{alertname="NodeNotScraped"}', value: 1}]}
