{{- if not .Values.sites }}{{ fail "sites: name at least one" }}{{ end }}
{{- range $site := .Values.sites }}
{{- $values := dict }}
{{- include "tandem.merge" (list $values $.Values) }}
{{- include "tandem.merge" (list $values $site) }}
{{- $config := include "tandem.config" (list $.Values $site "") | fromYaml }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $.Release.Name }}-{{ $site.name }}
  labels:
    {{- include "tandem.labels" $ | nindent 4 }}
    tandem/site: {{ $site.name }}
spec:
  serviceName: {{ $.Release.Name }}
  replicas: {{ $site.nodes }}
  podManagementPolicy: Parallel
  # Each site is an independent StatefulSet, so a rolling update would restart one pod in every site at once. Pods are
  # therefore replaced only when an operator deletes them, one at a time; see NOTES.txt.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      {{- include "tandem.labels" $ | nindent 6 }}
      tandem/site: {{ $site.name }}
  template:
    metadata:
      labels:
        {{- include "tandem.labels" $ | nindent 8 }}
        tandem/site: {{ $site.name }}
      {{- with $values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      # Peers need fixed addresses and thousands of media ports, so traffic does not go through a Service.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      enableServiceLinks: false
      automountServiceAccountToken: false
      # On termination, the node drains its calls for up to drainSeconds. Only an emergency call needs longer.
      terminationGracePeriodSeconds: {{ add $config.node.drain_seconds 3600 }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ . }}
      {{- end }}
      {{- with $values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with $site.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          # Two nodes on one machine would conflict on ports and fail together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: tandem
      containers:
        - name: tandem
          image: "{{ $values.image.repository }}:{{ default $.Chart.AppVersion $values.image.tag }}"
          imagePullPolicy: {{ $values.image.pullPolicy }}
          command: ["/bin/sh", "/etc/tandem/template/start"]
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: SITE
              value: {{ $site.name }}
            - name: ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: TANDEM_TOKEN
              valueFrom: {secretKeyRef: {name: {{ required "tokenSecret: name a secret" $values.tokenSecret }}, key: admin}}
            - name: METRICS_TOKEN
              valueFrom: {secretKeyRef: {name: {{ $values.tokenSecret }}, key: metrics}}
            - name: TANDEM_LOG
              value: {{ $values.logLevel }}
            {{- with $values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with $values.extraEnvFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: http, containerPort: {{ $values.ports.http }}, protocol: TCP}
            - {name: cluster, containerPort: {{ $values.ports.cluster }}, protocol: TCP}
            {{- if $config.sip }}
            - {name: sip-udp, containerPort: {{ $values.ports.sip }}, protocol: UDP}
            - {name: sip-tcp, containerPort: {{ $values.ports.sip }}, protocol: TCP}
            {{- end }}
            {{- with $values.extraPorts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          # The node answers probes over plain HTTP even with [http.tls].
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 60
          # Check liveness, not readiness, so that a node waiting to join its cluster is not killed.
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
          resources:
            {{- toYaml $values.resources | nindent 12 }}
          securityContext:
            # The executable gets the added capabilities through its file capabilities, which counts as escalation.
            allowPrivilegeEscalation: {{ $values.kernelForwarding }}
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              {{- if $values.kernelForwarding }}
              add: [BPF, NET_ADMIN, PERFMON]
              {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/tandem}
            - {name: run, mountPath: /run/tandem}
            - {name: template, mountPath: /etc/tandem/template, readOnly: true}
            - {name: tls, mountPath: /etc/tandem/tls, readOnly: true}
            {{- with $values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: template
          configMap: {name: {{ $.Release.Name }}-node}
        - name: tls
          secret: {secretName: {{ required "tlsSecret: name a secret" $values.tlsSecret }}, defaultMode: 0440}
        {{- with $values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $values.storage.size }}
    {{- with $values.extraVolumeClaims }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
