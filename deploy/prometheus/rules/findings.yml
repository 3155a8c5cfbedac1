# Alerts for the findings of `tandem doctor`, and for the monitoring itself.
#
# A finding whose label `alert` names another rule is left to that rule for ten minutes, and for good once that rule has
# reacted. One node reports all findings, and the next one needs up to 15 s to take over, so the last 30 s count.
groups:
  - name: tandem-findings
    interval: 10s
    rules:
      - record: subject_alert:tandem_findings:max
        expr: max by (level, check, subject_type, subject, alert) (max_over_time(tandem_findings[30s]))
      # A failed emergency call remains a finding for an hour, long after its own alert.
      - record: subject:tandem_findings:max
        expr: |
          max without (alert) (
            subject_alert:tandem_findings:max{alert=""}
            or (subject_alert:tandem_findings:max and subject_alert:tandem_findings:max offset 10m)
              unless on (alert) label_replace(
                max by (alertname) (max_over_time(ALERTS{alertstate="firing"}[70m])) or max by (alertname) (ALERTS),
                "alert", "$1", "alertname", "(.*)"
              )
          )
      # The label `trunk` lets Alertmanager suppress a finding while that trunk's own alerts fire.
      - alert: CriticalFinding
        expr: |
          max without (level) (
            label_replace(subject:tandem_findings:max{level="critical", subject_type="trunk"}, "trunk", "$1", "subject", "(.*)")
            or subject:tandem_findings:max{level="critical", subject_type!="trunk"}
          )
        for: 50s
        labels: {severity: page}
        annotations:
          summary: "Critical finding about {{ $labels.check }}: {{ $labels.subject_type }} {{ $labels.subject }}"
          description: "`tandem doctor` shows the evidence and the next step."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#criticalfinding"
      - alert: WarningFinding
        expr: |
          max without (level) (
            label_replace(subject:tandem_findings:max{level="warning", subject_type="trunk"}, "trunk", "$1", "subject", "(.*)")
            or subject:tandem_findings:max{level="warning", subject_type!="trunk"}
          )
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Warning about {{ $labels.check }}: {{ $labels.subject_type }} {{ $labels.subject }}"
          description: "`tandem doctor` shows the evidence and the next step."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#warningfinding"
      - alert: NoNodeMonitored
        expr: absent(up{job="tandem"})
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "Prometheus has no Tandem node to scrape, so no other alert can fire"
          description: "Run `tandem prometheus` again, and check Status > Targets in Prometheus."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nonodemonitored"
      # Prometheus discovers a new node within a minute.
      - alert: NodeNotMonitored
        expr: |
          max by (node) (label_replace(tandem_node_up, "node", "$1", "peer", "(.+)"))
          unless on (node) up{job="tandem"}
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} is a member of the cluster, but not a target of Prometheus"
          description: "Its failure would raise no alert. Run `tandem prometheus` again."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodenotmonitored"
