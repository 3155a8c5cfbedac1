{{- /*
Merges the second map of a list into the first. A list replaces a list, and null removes a key. Sprig's functions
cannot remove a key, and share nested maps with their source.
*/}}
{{- define "tandem.merge" }}
  {{- $into := first . }}
  {{- range $key, $value := last . }}
    {{- if kindIs "map" $value }}
      {{- if not (kindIs "map" (index $into $key)) }}{{ $_ := set $into $key dict }}{{ end }}
      {{- include "tandem.merge" (list (index $into $key) $value) }}
    {{- else if kindIs "invalid" $value }}
      {{- $_ := unset $into $key }}
    {{- else }}
      {{- $_ := set $into $key $value }}
    {{- end }}
  {{- end }}
{{- end }}

{{- /* The chart's own part of node.toml, as YAML. */}}
{{- define "tandem.defaults" }}
node:
  name: ${NAME}
  site: ${SITE}
  data_dir: /var/lib/tandem
  drain_seconds: {{ .drainSeconds }}
sip:
  udp: ["${HOST}:{{ .ports.sip }}"]
  tcp: ["${HOST}:{{ .ports.sip }}"]
media:
  address: ${ADDRESS}
  ports: {{ toJson .ports.media }}
cluster:
  listen: ${HOST}:{{ .ports.cluster }}
  join: {{ toJson .join }}
  tls:
    ca: /etc/tandem/tls/ca.pem
    cert: /etc/tandem/tls/${NAME}.pem
    key: /etc/tandem/tls/${NAME}.key
http:
  listen: ${HOST}:{{ .ports.http }}
{{- end }}

{{- /* The whole node.toml as YAML, from a list of the values, a site, and a pod's name or "" for its other pods. */}}
{{- define "tandem.config" }}
  {{- $values := index . 0 }}
  {{- $site := index . 1 }}
  {{- $pod := index . 2 }}
  {{- $config := include "tandem.defaults" $values | fromYaml }}
  {{- with index (default dict $values.advertise) $pod }}
    {{- $_ := set $config.sip "advertise" . }}
    {{- $_ := set $config.media "advertise" . }}
  {{- end }}
  {{- range list $values.config $site.config (index (default dict $values.podConfig) $pod) }}
    {{- include "tandem.merge" (list $config (default dict .)) }}
  {{- end }}
  {{- if and $pod (eq $pod (default "" $values.founder)) }}{{ $_ := set $config.cluster "join" list }}{{ end }}
  {{- if $config.node.witness }}{{ $config = omit $config "sip" "media" }}{{ end }}
  {{- if not (hasSuffix (printf ":%v" $values.ports.http) (toString $config.http.listen)) }}
    {{- fail "config.http.listen: use the port of ports.http, to which the probes connect" }}
  {{- end }}
  {{- $admin := dict "token" "${TANDEM_TOKEN}" "scopes" (list "admin") }}
  {{- $metrics := dict "token" "${METRICS_TOKEN}" "scopes" (list "metrics") }}
  {{- $_ := set $config.http "tokens" (concat (list $admin $metrics) (default list $config.http.tokens)) }}
  {{- toYaml $config }}
{{- end }}

{{- /* The URL scheme of the API, by the first pod. */}}
{{- define "tandem.scheme" }}
  {{- $site := default dict (first .Values.sites) }}
  {{- $config := include "tandem.config" (list .Values $site (printf "%s-%s-0" .Release.Name $site.name)) | fromYaml }}
  {{- if $config.http.tls }}https{{ else }}http{{ end }}
{{- end }}

{{- /* A map of sections as TOML. Helm's toToml would write the integers of a values file as floats. */}}
{{- define "tandem.toml" }}
  {{- range $name, $section := . }}
    {{- printf "[%s]\n" $name }}
    {{- range $key, $value := $section }}
      {{- printf "%s = %s\n" $key (include "tandem.tomlValue" $value) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- define "tandem.tomlValue" }}
  {{- $parts := list }}
  {{- if kindIs "map" . }}
    {{- range $key, $value := . }}
      {{- $parts = append $parts (printf "%s = %s" (toJson $key) (include "tandem.tomlValue" $value)) }}
    {{- end }}
    {{- printf "{ %s }" (join ", " $parts) }}
  {{- else if kindIs "slice" . }}
    {{- range . }}{{ $parts = append $parts (include "tandem.tomlValue" .) }}{{ end }}
    {{- printf "[%s]" (join ", " $parts) }}
  {{- else }}
    {{- toJson . }}
  {{- end }}
{{- end }}
