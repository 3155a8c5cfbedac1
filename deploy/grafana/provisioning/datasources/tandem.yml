# The Prometheus server that scrapes the nodes and loads deploy/prometheus/rules. Dashboards refer to it by uid.
# It is not the default data source, because Grafana refuses to start if the operator has provisioned another default.
apiVersion: 1
datasources:
  - name: Tandem
    uid: tandem
    type: prometheus
    access: proxy
    url: ${TANDEM_PROMETHEUS}
    jsonData:
      timeInterval: 10s
