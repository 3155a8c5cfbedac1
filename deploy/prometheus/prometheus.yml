# A Prometheus configuration for three sites, whose nodes are listed in targets/tandem.yml. `tandem prometheus` prints
# one for a real cluster; see README.md.
global:
  # The alerts depend on this interval: their shortest window is one minute, and a rate needs several samples.
  scrape_interval: 10s
  scrape_timeout: 5s
  evaluation_interval: 10s

rule_files:
  - rules/*.yml

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  - job_name: tandem
    # Nodes export their own node and site labels. The target labels apply to `up`, which exists for failed nodes too,
    # and to `process_*`, which has no labels.
    honor_labels: true
    # Nodes from `tandem init` serve HTTPS; copy their ca.pem here. Omit these three lines for plain HTTP.
    scheme: https
    tls_config:
      ca_file: /etc/prometheus/tandem/ca.pem
    # A token with the `metrics` scope ([http] tokens in node.toml). Do not commit it. Omit these two lines for nodes
    # that listen on loopback without tokens.
    authorization:
      credentials_file: /etc/prometheus/tandem-token
    file_sd_configs:
      - files: ["targets/tandem.yml"]
