# Tests for the alerts per customer. Each alert fires and clears, next to similar customers for which it must not fire.
rule_files: [../rules/customers.yml]
evaluation_interval: 1m

tests:
  - name: all calls of a small customer fail, on nodes that had none of its calls before
    interval: 30s
    input_series:
      - {series: 'up{job="tandem",node="a"}', values: 1x80}
      - {series: 'up{job="tandem",node="b"}', values: 1x80}
      # One call per minute.
      - {series: 'tandem_customer_calls_total{account="small",trunk="small",result="answered",node="a"}', values: 0+0.5x10 5x39 5+0.5x30}
      - {series: 'tandem_customer_calls_total{account="small",trunk="small",result="failed",node="a"}', values: 0x10 0+0.5x12 6x60}
      - {series: 'tandem_customer_calls_total{account="small",trunk="small",result="failed",node="b"}', values: _x26 5x54}
      # Most calls fail, but some find the callee busy.
      - {series: 'tandem_customer_calls_total{account="dialler",trunk="dialler",result="failed",node="a"}', values: 0+20x80}
      - {series: 'tandem_customer_calls_total{account="dialler",trunk="dialler",result="unanswered",node="a"}', values: 0+1x80}
      # A wrong number is redialled a few times.
      - {series: 'tandem_customer_calls_total{account="redial",result="failed",node="a"}', values: 0+1x4 4x76}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 12m, exp_samples: []}
      - expr: ALERTS
        eval_time: 24m
        exp_samples:
          - {labels: 'ALERTS{alertname="CustomerCallsFail",account="small",trunk="small",alertstate="firing",severity="page"}', value: 1}
      - {expr: ALERTS, eval_time: 27m, exp_samples: []}
    alert_rule_test:
      - alertname: CustomerCallsFail
        eval_time: 24m
        exp_alerts:
          - exp_labels: {account: small, trunk: small, severity: page}
            exp_annotations:
              summary: The last 11 calls from small have all failed
              description: >-
                `tandem cdr --failed` shows the reasons. After a configuration change, check `tandem history` and revert
                it with `tandem rollback`.
              runbook_url: /consoles/alerts.html#customercallsfail

  - name: a limit, a block and wrong passwords are tickets, and strangers and a failed scrape are nothing
    interval: 30s
    input_series:
      - {series: 'up{job="tandem",node="a"}', values: 1x80}
      - {series: 'tandem_customer_calls_total{trunk="full",result="failed",node="a"}', values: 0+10x6 60x74}
      - {series: 'tandem_calls_rejected_total{trunk="full",reason="channels",node="a"}', values: 0+10x6 60x74}
      - {series: 'tandem_customer_calls_total{trunk="full",result="answered",node="a"}', values: 0x6 1+1x74}
      - {series: 'tandem_customer_calls_total{account="barred",result="failed",node="a"}', values: 0+5x6 30x74}
      - {series: 'tandem_calls_rejected_total{account="barred",reason="blocked",node="a"}', values: 0+5x6 30x74}
      - {series: 'tandem_calls_rejected_total{trunk="typo",reason="wrong_password",node="a"}', values: 0+5x6 30x74}
      - {series: 'tandem_customer_calls_total{trunk="typo",result="answered",node="a"}', values: 0x12 1+1x68}
      # Somebody guesses the password of a customer whose own calls work.
      - {series: 'tandem_calls_rejected_total{trunk="guessed",reason="wrong_password",node="a"}', values: 0+5x80}
      - {series: 'tandem_customer_calls_total{trunk="guessed",result="answered",node="a"}', values: 0+1x80}
      - {series: 'tandem_calls_rejected_total{reason="unknown_source",node="a"}', values: 0+50x80}
      # The totals of a node that is scraped again are not new calls.
      - {series: 'up{job="tandem",node="b"}', values: 0x6 1x74}
      - {series: 'tandem_customer_calls_total{trunk="old",result="failed",node="b"}', values: _x7 500x73}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="CustomerAtLimit",trunk="full",reason="channels",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="CustomerCallsBlocked",account="barred",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="CustomerCannotAuthenticate",trunk="typo",alertstate="firing",severity="ticket"}', value: 1}
      - {expr: 'count by (alertname) (ALERTS)', eval_time: 15m, exp_samples: [{labels: '{alertname="CustomerCallsBlocked"}', value: 1}]}
      - {expr: ALERTS, eval_time: 35m, exp_samples: []}

  - name: a large and a small customer fall quiet, and an occasional caller does not count
    interval: 30s
    input_series:
      - {series: 'tandem_customer_calls_total{trunk="large",result="answered",node="a"}', values: 0+5x100 500x50 505+5x10}
      - {series: 'tandem_customer_calls_total{trunk="small",result="answered",node="a"}', values: 0+1x100 100x50 101+1x10}
      - {series: 'tandem_customer_calls_total{trunk="rare",result="answered",node="a"}', values: 0+0.2x100 20x60}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 52m, exp_samples: []}
      - expr: ALERTS
        eval_time: 54m
        exp_samples:
          - {labels: 'ALERTS{alertname="CustomerWentQuiet",trunk="large",alertstate="firing",severity="ticket"}', value: 1}
      - {expr: 'count by (trunk) (ALERTS)', eval_time: 72m, exp_samples: [{labels: '{trunk="large"}', value: 1}, {labels: '{trunk="small"}', value: 1}]}
      - {expr: ALERTS, eval_time: 77m, exp_samples: []}

  - name: an office that closes at the same time as yesterday is not reported
    interval: 1m
    input_series:
      - {series: 'customer:tandem_customer_calls:increase1m{trunk="office"}', values: 10x60 _x1379 10x60}
      - {series: 'customer:tandem_customer_calls:increase1m{trunk="plant"}', values: 10x1500}
    promql_expr_test:
      - {expr: 'count by (trunk) (ALERTS)', eval_time: 1505m, exp_samples: [{labels: '{trunk="plant"}', value: 1}]}

  - name: the phones of one account vanish and return, a few log off, and a node is not scraped
    interval: 1m
    input_series:
      - {series: 'tandem_account_registrations{account="office",node="a"}', values: 20x4 stale _x4 20x20}
      - {series: 'tandem_account_registrations{account="evening",node="a"}', values: 20x4 12x25}
      - {series: 'tandem_account_registrations{account="far",node="b"}', values: 20x14 stale}
      - {series: 'node:tandem_unscraped:bool{node="b"}', values: _x15 0x15}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="CustomerPhonesGone",account="office",alertstate="firing",severity="ticket"}', value: 1}
      - {expr: ALERTS, eval_time: 11m, exp_samples: []}
      - {expr: ALERTS, eval_time: 20m, exp_samples: []}
