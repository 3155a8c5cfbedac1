# The Prometheus server that scrapes the nodes and loads deploy/prometheus/rules. Dashboards refer to it by uid.
apiVersion: 1
datasources:
  - name: Tandem
    uid: tandem
    type: prometheus
    access: proxy
    url: ${TANDEM_PROMETHEUS}
    isDefault: true
    jsonData:
      timeInterval: 10s
