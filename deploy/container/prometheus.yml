# Prometheus configuration for compose.yaml: scrapes the three loopback nodes and loads the standard rules.
global:
  scrape_interval: 10s
  scrape_timeout: 5s
  evaluation_interval: 10s

rule_files:
  - /etc/prometheus/rules/*.yml

scrape_configs:
  - job_name: tandem
    honor_labels: true
    static_configs:
      - targets: ["127.0.0.1:8060"]
        labels: {node: fra-1, site: fra}
      - targets: ["127.0.2.1:8060"]
        labels: {node: lon-1, site: lon}
      - targets: ["127.0.3.1:8060"]
        labels: {node: ams-1, site: ams}
