# Tests for the alerts on findings and on missing targets.
rule_files: [../rules/findings.yml]
evaluation_interval: 10s

tests:
  - name: findings alert unless they are notices, brief, or have a rule of their own
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1"}', values: 1x60}
      # Another node takes over the reporting after two minutes.
      - series: 'tandem_findings{node="fra-1",level="critical",check="quality",subject_type="destination",subject="Nigeria"}'
        values: 1x12 stale
      - series: 'tandem_findings{node="lon-1",level="critical",check="quality",subject_type="destination",subject="Nigeria"}'
        values: _x14 1x46
      - series: 'tandem_findings{node="fra-1",level="warning",check="vendors",subject_type="trunk",subject="alpha"}'
        values: 1x60
      - series: 'tandem_findings{node="fra-1",level="critical",check="trunks",subject_type="trunk",subject="beta",alert="TrunkUnreachable"}'
        values: 1x60
      - series: 'tandem_findings{node="fra-1",level="notice",check="trunks",subject_type="trunk",subject="gamma"}'
        values: 1x60
      - series: 'tandem_findings{node="fra-1",level="critical",check="cluster",subject_type="node",subject="ams-1"}'
        values: _x10 1 1 stale
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 150s
        exp_samples:
          - labels: ALERTS{alertname="CriticalFinding",alertstate="firing",severity="page",check="quality",subject_type="destination",subject="Nigeria"}
            value: 1
      - expr: ALERTS{alertstate="firing",severity="ticket"}
        eval_time: 6m
        exp_samples:
          - labels: ALERTS{alertname="WarningFinding",alertstate="firing",severity="ticket",check="vendors",subject_type="trunk",subject="alpha",trunk="alpha"}
            value: 1

  - name: a finding alerts after all if its own rule stays silent
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1"}', values: 1x120}
      - series: 'tandem_findings{node="fra-1",level="warning",check="backup",alert="BackupOverdue"}'
        values: 1x120
      - series: 'tandem_findings{node="fra-1",level="critical",check="emergency calls",alert="EmergencyCallFailed"}'
        values: 1x120
      - {series: 'ALERTS{alertname="EmergencyCallFailed",alertstate="firing"}', values: 1x30 stale}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 12m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - {labels: 'ALERTS{alertname="WarningFinding",alertstate="firing",severity="ticket",check="backup"}', value: 1}

  - name: a member is no target, and then there is no target at all
    interval: 10s
    input_series:
      - {series: 'up{job="tandem",node="fra-1"}', values: 1x30 stale}
      - {series: 'up{job="other",node="lon-1"}', values: 1x60}
      - {series: 'tandem_node_up{node="fra-1",peer="lon-1"}', values: 1x30 stale}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: []}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {labels: 'ALERTS{alertname="NodeNotMonitored",alertstate="firing",severity="page",node="lon-1"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {labels: 'ALERTS{alertname="NoNodeMonitored",alertstate="firing",severity="page",job="tandem"}', value: 1}
