# Template for each node's node.toml. The start script fills in @NAME@, @SITE@, @JOIN@, the tokens, @ADDRESS@, @HOST@
# (the address in the form used before a port) and @ADVERTISE@ (a whole line).
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-node
  labels:
    {{- include "tandem.labels" . | nindent 4 }}
data:
  node.toml: |
    [node]
    name = "@NAME@"
    site = "@SITE@"
    data_dir = "/var/lib/tandem"
    drain_seconds = {{ .Values.drainSeconds }}

    [sip]
    udp = ["@HOST@:{{ .Values.ports.sip }}"]
    tcp = ["@HOST@:{{ .Values.ports.sip }}"]
    @ADVERTISE@

    [media]
    address = "@ADDRESS@"
    @ADVERTISE@
    ports = [{{ join ", " .Values.ports.media }}]

    [cluster]
    listen = "@HOST@:{{ .Values.ports.cluster }}"
    join = [@JOIN@]

    [cluster.tls]
    ca = "/etc/tandem/tls/ca.pem"
    cert = "/etc/tandem/tls/@NAME@.pem"
    key = "/etc/tandem/tls/@NAME@.key"

    [http]
    listen = "@HOST@:{{ .Values.ports.http }}"
    tokens = [
        { token = "@ADMIN@", scopes = ["admin"] },
        { token = "@METRICS@", scopes = ["metrics"] },
    ]
  # Writes node.toml, then replaces itself with the node process.
  start: |
    set -eu
    join='{{ range $index, $address := required "join: name the addresses of some nodes" .Values.join }}{{ if $index }}, {{ end }}"{{ $address }}"{{ end }}'
    if [ "$NAME" = "{{ .Values.founder }}" ]; then join=; fi
    case $ADDRESS in *:*) host="[$ADDRESS]" ;; *) host=$ADDRESS ;; esac
    # The host address is internal. In most clouds, peers need a different, public address.
    case $NAME in
    {{- range $name, $address := .Values.advertise }}
    {{ $name }}) advertise='advertise = "{{ $address }}"' ;;
    {{- end }}
    *) advertise= ;;
    esac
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
    umask 077
    sed -e "s|@NAME@|$NAME|g; s|@SITE@|$SITE|; s|@ADDRESS@|$ADDRESS|g; s|@HOST@|$host|g; s|@JOIN@|$join|; s|@ADVERTISE@|$advertise|" \
        -e "s|@ADMIN@|$TANDEM_TOKEN|; s|@METRICS@|$METRICS_TOKEN|" /etc/tandem/template/node.toml >/run/tandem/node.toml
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
