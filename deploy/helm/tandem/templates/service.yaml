# Provides DNS names for the pods. It does no load balancing, because peers send directly to the host addresses.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tandem.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "tandem.labels" . | nindent 4 }}
  ports:
    - {name: http, port: {{ .Values.ports.http }}, targetPort: http}
    {{- range .Values.extraPorts }}
    - {name: {{ .name }}, port: {{ .containerPort }}, targetPort: {{ .name }}, protocol: {{ default "TCP" .protocol }}}
    {{- end }}
