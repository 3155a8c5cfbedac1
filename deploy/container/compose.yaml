# Three sites with Prometheus and Grafana on one machine. For evaluation, not for production traffic.
#
#   podman build -f deploy/container/Containerfile -t tandem .
#   docker compose -f deploy/container/compose.yaml up        (or podman-compose)
#
# All containers use host networking, because publishing thousands of media ports is impractical. All addresses are
# loopback, so nothing is reachable from outside. Grafana is at http://127.0.0.1:3000. To simulate a site failure:
#   docker compose -f deploy/container/compose.yaml kill lon-1

x-node: &node
  image: tandem
  network_mode: host
  restart: on-failure
  stop_grace_period: 1h # the node exits after drain_seconds, unless it has an emergency call
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits:
    nofile: {soft: 65536, hard: 65536}
    core: 0

services:
  fra-1:
    <<: *node
    volumes: ["./nodes/fra-1.toml:/etc/tandem/node.toml:ro", "fra-1:/var/lib/tandem"]
  lon-1:
    <<: *node
    volumes: ["./nodes/lon-1.toml:/etc/tandem/node.toml:ro", "lon-1:/var/lib/tandem"]
  ams-1:
    <<: *node
    volumes: ["./nodes/ams-1.toml:/etc/tandem/node.toml:ro", "ams-1:/var/lib/tandem"]

  # Applies the sample tables, retrying until a node accepts them, and then exits.
  tables:
    image: tandem
    network_mode: host
    restart: on-failure
    # A command that runs as PID 1 ignores signals, so use an init process.
    init: true
    read_only: true
    depends_on: [fra-1, lon-1, ams-1]
    volumes: ["../../cluster/three-sites/tables.toml:/etc/tandem/tables.toml:ro"]
    command: ["apply", "-f", "/etc/tandem/tables.toml", "-m", "sample tables"]

  prometheus:
    image: docker.io/prom/prometheus:v2.55.1
    network_mode: host
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --web.listen-address=127.0.0.1:9090
      - --web.external-url=http://127.0.0.1:9090
      - --web.console.templates=/etc/prometheus/runbooks
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/rules:/etc/prometheus/rules:ro
      - ../prometheus/consoles:/etc/prometheus/runbooks:ro
      - prometheus:/prometheus

  grafana:
    image: docker.io/grafana/grafana:11.3.0
    network_mode: host
    restart: unless-stopped
    environment:
      GF_SERVER_HTTP_ADDR: 127.0.0.1
      GF_SERVER_HTTP_PORT: "3000"
      # Anonymous read-only access for local users.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/cluster.json
      TANDEM_PROMETHEUS: http://127.0.0.1:9090
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/etc/grafana/dashboards:ro

volumes:
  fra-1:
  lon-1:
  ams-1:
  prometheus:
