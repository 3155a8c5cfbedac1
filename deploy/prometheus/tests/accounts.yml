# Tests for the account spending alerts, over a week in five-minute steps.
rule_files: [../rules/accounts.yml]
evaluation_interval: 5m

# Each series has 1,440 steps (five days) of history before the night under test.
tests:
  - name: a stolen account, one with three times its usual calls, and those that nobody has to look at
    interval: 5m
    input_series:
      # Spends 6 per hour around the clock, then 24 per minute on premium numbers.
      - {series: 'tandem_account_charged_total{account="stolen",node="fra-1",site="fra"}', values: 0+0.5x1440 840+120x12}
      # No previous traffic, then fraudulent calls that last for hours and have no CDR yet.
      - {series: 'tandem_account_charged_total{account="asleep",node="fra-1",site="fra"}', values: 0x1452}
      - {series: 'tandem_account_unbilled{account="asleep",node="lon-1",site="lon"}', values: _x1440 10+60x12}
      - {series: 'tandem_account_unbilled{account="asleep",node="ams-1",site="ams"}', values: _x1440 10+60x12}
      # 60 per hour, then 180.
      - {series: 'tandem_account_charged_total{account="campaign",node="fra-1",site="fra"}', values: 0+5x1440 7215+15x12}
      # 600 per hour, then 20 % more.
      - {series: 'tandem_account_charged_total{account="large",node="fra-1",site="fra"}', values: 0+50x1440 72060+60x12}
      # 1 per hour, then 20.
      - {series: 'tandem_account_charged_total{account="small",node="fra-1",site="fra"}', values: 0+0.08x1440 117+1.6x12}
      # A new customer that starts at 3,000 per hour.
      - {series: 'tandem_account_charged_total{account="new",node="fra-1",site="fra"}', values: _x1441 0+250x11}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS[5d])', eval_time: 120h, exp_samples: []}
      # Ten minutes later.
      - expr: ALERTS{alertstate="firing",severity="page"}
        eval_time: 7210m
        exp_samples:
          - {labels: 'ALERTS{alertname="AccountSpendsFarMore",account="asleep",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountSpendsFarMore",account="stolen",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="NewAccountSpendsMuch",account="new",alertstate="firing",severity="page"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 121h
        exp_samples:
          - {labels: 'ALERTS{alertname="AccountSpendsFarMore",account="asleep",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountSpendsFarMore",account="stolen",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="NewAccountSpendsMuch",account="new",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountSpendsMore",account="asleep",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountSpendsMore",account="campaign",alertstate="firing",severity="ticket"}', value: 1}
          - {labels: 'ALERTS{alertname="AccountSpendsMore",account="stolen",alertstate="firing",severity="ticket"}', value: 1}
  - name: an incident pages unless it already blocks the calls
    interval: 5m
    input_series:
      - {series: 'tandem_fraud_incidents{account="open",action="alert",node="fra-1",site="fra"}', values: 1x3}
      - {series: 'tandem_fraud_incidents{account="stopped",action="alert",node="fra-1",site="fra"}', values: 1x3}
      - {series: 'tandem_fraud_incidents{account="stopped",action="block",node="fra-1",site="fra"}', values: 1x3}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="FraudSuspected",account="open",alertstate="firing",severity="page"}', value: 1}
          - {labels: 'ALERTS{alertname="FraudBlocked",account="stopped",alertstate="firing",severity="ticket"}', value: 1}
  - name: a failed schedule pages until it is cancelled
    interval: 5m
    input_series:
      - {series: 'tandem_schedules_failed{node="fra-1",site="fra"}', values: 0 1 0}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: ALERTS
        eval_time: 7m
        exp_samples:
          - {labels: 'ALERTS{alertname="ScheduledChangeFailed",alertstate="firing",severity="page"}', value: 1}
      - {expr: ALERTS, eval_time: 12m, exp_samples: []}
  - name: one failed emergency call pages, and a broken emergency route opens a ticket
    interval: 1m
    input_series:
      - {series: 'tandem_emergency_calls_total{result="failed",node="fra-1",site="fra"}', values: 0 0 0 1x20}
      - {series: 'tandem_emergency_calls_total{result="answered",node="fra-1",site="fra"}', values: 0+1x23}
      - {series: 'tandem_essential_calls_broken{kind="emergency",node="fra-1",site="fra"}', values: 2x17 0x5}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="EmergencyCallFailed",alertstate="firing",node="fra-1",severity="page",site="fra"}', value: 1}
      - expr: ALERTS
        eval_time: 16m
        exp_samples:
          - {labels: 'ALERTS{alertname="EssentialCallsBroken",alertstate="firing",kind="emergency",severity="ticket"}', value: 1}
      - {expr: ALERTS, eval_time: 21m, exp_samples: []}
  - name: a month that stays open for six hours opens a ticket
    interval: 5m
    input_series:
      - {series: 'tandem_accounts_unclosed{node="fra-1",site="fra"}', values: 2x74 0}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 367m
        exp_samples:
          - {labels: 'ALERTS{alertname="MonthNotClosed",alertstate="firing",severity="ticket"}', value: 1}
      - {expr: ALERTS, eval_time: 377m, exp_samples: []}
  - name: mail that fails for half an hour opens a ticket, but a long queue does not
    interval: 5m
    input_series:
      - {series: 'tandem_mail_unsent{status="retrying",node="fra-1",site="fra"}', values: 1x8 0}
      - {series: 'tandem_mail_unsent{status="queued",node="fra-1",site="fra"}', values: 500x9}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 37m
        exp_samples:
          - {labels: 'ALERTS{alertname="MailNotSent",alertstate="firing",severity="ticket"}', value: 1}
      - {expr: ALERTS, eval_time: 47m, exp_samples: []}
  - name: premium calls of an account that Prometheus has only just seen, next to a large ordinary one
    interval: 5m
    input_series:
      - {series: 'tandem_account_unbilled{account="stolen",node="fra-1",site="fra"}', values: 20 321 stale}
      - {series: 'tandem_account_unbilled{account="large",node="fra-1",site="fra"}', values: 30x3}
      - {series: 'tandem_account_charged_total{account="large",node="fra-1",site="fra"}', values: 0+500x3}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - {labels: 'ALERTS{alertname="NewAccountSpendsMuch",account="stolen",alertstate="firing",severity="page"}', value: 1}
      - {expr: ALERTS, eval_time: 10m, exp_samples: []}

  - name: a vendor that fakes answers, and one that only fails
    interval: 5m
    input_series:
      - {series: 'tandem_routes_demoted{trunk="alpha",reason="false_answers",node="fra-1",site="fra"}', values: 2x3}
      - {series: 'tandem_routes_demoted{trunk="beta",reason="failing",node="fra-1",site="fra"}', values: 1x3}
    promql_expr_test:
      - expr: ALERTS
        eval_time: 10m
        exp_samples:
          - {labels: 'ALERTS{alertname="FalseAnswers",trunk="alpha",alertstate="firing",severity="ticket"}', value: 1}
