# Three sites with one node each, in three zones of one Kubernetes cluster. Replace the example addresses.
sites:
  - name: fra
    nodes: 1
    nodeSelector: {topology.kubernetes.io/zone: fra}
  - name: lon
    nodes: 1
    nodeSelector: {topology.kubernetes.io/zone: lon}
  - name: ams
    nodes: 1
    nodeSelector: {topology.kubernetes.io/zone: ams}
founder: tandem-fra-0
join: ["192.0.2.11:7060", "198.51.100.11:7060", "203.0.113.11:7060"]
# The machines' public addresses.
advertise: {tandem-fra-0: 192.0.2.111, tandem-lon-0: 198.51.100.111}
tlsSecret: tandem-tls
tokenSecret: tandem-tokens
podMonitor:
  enabled: true
