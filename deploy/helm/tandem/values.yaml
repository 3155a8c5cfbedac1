# Values without a sensible default are empty. See ../values-example.yaml for a complete example, and
# ../values-features.yaml for the optional features.

image:
  repository: tandem
  tag: ""                   # defaults to the chart's version
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Each site is a failure domain and becomes a StatefulSet. Its pods are nodes named RELEASE-SITE-0, -1, …
sites: []
#  - name: fra
#    nodes: 1
#    nodeSelector: {topology.kubernetes.io/zone: fra}

# Name of the pod that creates the cluster, such as tandem-fra-0. Clear it once `tandem cluster status` shows every
# node; otherwise that pod would create a second cluster if it lost its disk.
founder: ""
# Host names or IP addresses, with optional ports, of the nodes that a new node contacts to join. The list may include
# the node's own address.
join: []

# Public address of each pod, if it differs from the host's internal address, as it does in a cloud. Without it, calls
# have no audio there. Pin each site to specific machines, because the address belongs to a machine.
advertise: {}
#  tandem-fra-0: 203.0.113.11

ports:
  sip: 5060
  cluster: 7060
  http: 8060
  media: [20000, 29999]

# You must create the secrets yourself. This one holds ca.pem, and NAME.pem and NAME.key for each pod. Generate them
# with `tandem cluster certs tandem-fra-0 …`.
tlsSecret: ""
# API tokens under the keys `admin` and `metrics`. Each needs 16 or more letters, digits, - or _.
tokenSecret: ""

# Maximum time in seconds for a terminating pod to hand over its calls, at 200 calls per second.
drainSeconds: 300

# Further listeners that `config` opens, as container ports. They are added to the Service, for example for an Ingress.
extraPorts: []

# Creates a PodMonitor for the Prometheus Operator.
podMonitor:
  enabled: false
  tlsConfig: {}             # how Prometheus verifies the certificate of [http.tls]

# Like `config`, for single pods by their names.
podConfig: {}

# A site may override each of the values below. Maps are merged, and lists are replaced.

# Any sections and keys of node.toml. ${VARIABLE} in a string is replaced from the pod's environment.
config: {}

# Added to the pod, in the syntax of Kubernetes.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeClaims: []       # one volume per pod
extraVolumeMounts: []
extraContainers: []
podAnnotations: {}
serviceAccountName: ""

# Grants the capabilities for forwarding RTP in the kernel, which needs Linux 6.6 or later.
kernelForwarding: false

storage:
  size: 20Gi
  className: ""             # empty uses the default; prefer a local disk, because the Raft log is synced

resources:
  requests: {cpu: "2", memory: 2Gi}
  limits: {memory: 8Gi}     # no CPU limit: a throttled node loses its lease

tolerations: []
priorityClassName: ""
logLevel: info
