# Dashboards are provisioned from files. Edits in the browser are lost on restart, so edit generate.py instead.
apiVersion: 1
providers:
  - name: tandem
    folder: Tandem
    type: file
    allowUiUpdates: false
    updateIntervalSeconds: 60
    options:
      path: /etc/grafana/dashboards
