# A node.toml for each site, and for each pod that differs from its site. The start script fills in the variables.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-node
  labels:
    {{- include "tandem.labels" . | nindent 4 }}
data:
  {{- $podConfig := default dict .Values.podConfig }}
  {{- $special := append (keys $podConfig (default dict .Values.advertise)) .Values.founder | compact | uniq | sortAlpha }}
  {{- $pods := list }}
  {{- $founders := list }}
  {{- range $site := .Values.sites }}
  site.{{ $site.name }}.toml: |
    {{- include "tandem.config" (list $.Values $site "") | fromYaml | include "tandem.toml" | trim | nindent 4 }}
  {{- $prefix := printf "%s-%s-" $.Release.Name $site.name }}
  {{- range $pod := $special }}
  {{- if regexMatch (printf "^%s[0-9]+$" $prefix) $pod }}
  pod.{{ $pod }}.toml: |
    {{- include "tandem.config" (list $.Values $site $pod) | fromYaml | include "tandem.toml" | trim | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- range until (int $site.nodes) }}
    {{- $pod := printf "%s%d" $prefix . }}
    {{- $pods = append $pods $pod }}
    {{- if not (include "tandem.config" (list $.Values $site $pod) | fromYaml).cluster.join }}
      {{- $founders = append $founders $pod }}
    {{- end }}
  {{- end }}
  {{- end }}
  {{- if gt (len $founders) 1 }}
    {{- fail (printf "join: name the addresses of some nodes, or each of %s creates its own cluster" (join ", " $founders)) }}
  {{- end }}
  {{- range keys $podConfig }}
    {{- if not (has . $pods) }}{{ fail (printf "podConfig: %s is not one of the pods %s" . (join ", " $pods)) }}{{ end }}
  {{- end }}
  # Replaces each ${VARIABLE} with its value, escaped for a TOML string. A value is not searched for further variables.
  expand.awk: |
    BEGIN {
        for (code = 1; code < 128; code++)
            if (code < 32 || code == 34 || code == 92 || code == 127) escaped[sprintf("%c", code)] = sprintf("\\u%04x", code)
    }
    {
        rest = $0
        while (match(rest, /[$][{][A-Za-z_][A-Za-z0-9_]*[}]/)) {
            printf "%s", substr(rest, 1, RSTART - 1)
            name = substr(rest, RSTART + 2, RLENGTH - 3)
            rest = substr(rest, RSTART + RLENGTH)
            value = ENVIRON[name]
            sub(/[\r\n]+$/, "", value)
            if (value == "") {
                print "tandem: the variable " name " is empty or not set: add it with extraEnv or extraEnvFrom, and replace the pod" >"/dev/stderr"
                exit 2
            }
            for (at = 1; at <= length(value); at++) {
                character = substr(value, at, 1)
                printf "%s", (character in escaped) ? escaped[character] : character
            }
        }
        print rest
    }
  # Writes node.toml, then replaces itself with the node process.
  start: |
    set -eu
    case $ADDRESS in *:*) export HOST="[$ADDRESS]" ;; *) export HOST="$ADDRESS" ;; esac
    # Secrets created from a file or with echo end with a newline.
    token() {
        value=$(printf %s "$2" | tr -d '[:space:]')
        case $value in
        '' | *[\|\&\"\\]*)
            echo "tandem: key $1 of secret {{ .Values.tokenSecret }} is not a valid token: use 16 or more letters, digits, - and _" >&2
            exit 2
            ;;
        esac
        printf %s "$value"
    }
    TANDEM_TOKEN=$(token admin "$TANDEM_TOKEN")
    METRICS_TOKEN=$(token metrics "$METRICS_TOKEN")
    template=/etc/tandem/template/pod.$NAME.toml
    [ -e "$template" ] || template=/etc/tandem/template/site.$SITE.toml
    umask 077
    awk -f /etc/tandem/template/expand.awk "$template" >/run/tandem/node.toml
    # A node cannot start on a full disk. Keep the container running, so that an operator can enter it and free space.
    trap 'exit 0' TERM
    until head -c 1048576 /dev/zero 2>/dev/null >/var/lib/tandem/room; do
        rm -f /var/lib/tandem/room
        echo "tandem: /var/lib/tandem is full: enlarge the claim, or enter the pod and move old files of cdr/ away" >&2
        sleep 10 &
        wait $!
    done
    rm -f /var/lib/tandem/room
    trap - TERM
    exec tandem node -c /run/tandem/node.toml --log json
