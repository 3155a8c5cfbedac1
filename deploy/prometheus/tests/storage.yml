# Tests for the alerts on backups and storage settings.
rule_files: [../rules/alerts.yml]
evaluation_interval: 5m

tests:
  - name: an old backup and differing sinks open one ticket each
    interval: 5m
    input_series:
      - {series: 'tandem_backup_overdue{node="fra-1",site="fra"}', values: 1x8 0}
      - {series: 'tandem_storage_warnings{check="backup",node="fra-1",site="fra"}', values: 1x9}
      - {series: 'tandem_storage_warnings{check="sinks",node="fra-1",site="fra"}', values: 1x8 0}
      - {series: 'tandem_storage_warnings{check="sinks",node="fra-2",site="fra"}', values: 1x8 0}
    promql_expr_test:
      - expr: ALERTS{alertname=~"Backup.*|Storage.*"}
        eval_time: 37m
        exp_samples:
          - labels: 'ALERTS{alertname="BackupOverdue",alertstate="firing",severity="ticket",node="fra-1",site="fra"}'
            value: 1
          - labels: 'ALERTS{alertname="StorageUnconfirmed",alertstate="firing",severity="ticket",check="sinks",site="fra"}'
            value: 1
      - {expr: 'ALERTS{alertname=~"Backup.*|Storage.*"}', eval_time: 47m, exp_samples: []}
