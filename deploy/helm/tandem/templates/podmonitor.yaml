{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tandem.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "tandem.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      scheme: {{ include "tandem.scheme" . }}
      {{- with .Values.podMonitor.tlsConfig }}
      tlsConfig:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      interval: 10s
      scrapeTimeout: 5s
      # As in deploy/prometheus/prometheus.yml, the node's own labels take priority. These two are for `up` and
      # process_*.
      honorLabels: true
      authorization:
        credentials: {name: {{ .Values.tokenSecret }}, key: metrics}
      relabelings:
        - {action: replace, targetLabel: job, replacement: tandem}
        - {sourceLabels: [__meta_kubernetes_pod_name], targetLabel: node}
        - {sourceLabels: [__meta_kubernetes_pod_label_tandem_site], targetLabel: site}
{{- end }}
