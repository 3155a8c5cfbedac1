# Optional features, on top of values-example.yaml. Copy the parts that you need.
sites:
  - name: fra
    nodes: 2
    nodeSelector: {topology.kubernetes.io/zone: fra}
  - name: lon
    nodes: 1
    nodeSelector: {topology.kubernetes.io/zone: lon}
    config:
      hep: {collector: "homer.lon.example:9060"}
  # A witness needs less of everything.
  - name: ams
    nodes: 1
    nodeSelector: {topology.kubernetes.io/zone: ams}
    config:
      node: {witness: true}
      hep: null
    kernelForwarding: false
    resources:
      requests: {cpu: 500m, memory: 1Gi}
join: [fra-0.example, "198.51.100.11:7060"]
kernelForwarding: true
imagePullSecrets: [{name: registry}]

config:
  node:
    key_file: /etc/tandem/keys/secrets.key
  sip:
    wss: ["${HOST}:7443"]
    tls:
      listen: ["${HOST}:5061"]
      cert: /etc/tandem/public/tls.crt
      key: /etc/tandem/public/tls.key
      pinned: {203.0.113.5: /etc/tandem/keys/pbx.pem}
  media: {engine_cores: 1.5, clear_keys: false}
  http:
    tls: {cert: /etc/tandem/public/tls.crt, key: /etc/tandem/public/tls.key}
    tokens:
      - {name: billing, token: "${BILLING_TOKEN}", scopes: [admin]}
    trusted_proxies: [10.42.0.0/16]
    portal: {listen: "${HOST}:8061", url: "https://portal.example"}
    oidc:
      issuer: https://login.example
      client_id: tandem
      client_secret: ${OIDC_SECRET}
      roles: {admin: [voice-admins]}
  ladder: {disk_percent: 0}
  records:
    sink:
      - {kind: postgres, url: "${POSTGRES_URL}"}
  recording:
    directory: /recordings
    s3: {url: "https://s3.example/recordings", access_key: "${S3_ACCESS_KEY}", secret_key: "${S3_SECRET_KEY}"}
  stir:
    keys:
      - {name: main, cert: /etc/tandem/keys/stir.pem, key: /etc/tandem/keys/stir.key, url: "https://certs.example/stir.pem"}
  hep: {collector: "homer.example:9060", percent: 10}
  otlp: {endpoint: "http://collector.example:4317"}

# One node makes the backups of the whole cluster.
podConfig:
  tandem-fra-1:
    backup:
      s3: {url: "https://s3.example/backups", access_key: "${S3_ACCESS_KEY}", secret_key: "${S3_SECRET_KEY}"}

# The variables that `config` uses: one from the database's secret, and all keys of another secret.
extraEnv:
  - name: POSTGRES_URL
    valueFrom: {secretKeyRef: {name: postgres-app, key: uri}}
extraEnvFrom:
  - secretRef: {name: tandem-passwords}

extraVolumes:
  - {name: keys, secret: {secretName: tandem-keys}}
  - {name: public, secret: {secretName: tandem-public-tls}}
extraVolumeClaims:
  - metadata: {name: recordings}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 100Gi}}}
extraVolumeMounts:
  - {name: keys, mountPath: /etc/tandem/keys, readOnly: true}
  - {name: public, mountPath: /etc/tandem/public, readOnly: true}
  - {name: recordings, mountPath: /recordings}

extraPorts:
  - {name: sip-tls, containerPort: 5061}
  - {name: sip-wss, containerPort: 7443}
  - {name: portal, containerPort: 8061}

podMonitor:
  tlsConfig: {serverName: voice.example}
