# Alerts. The severity is page (act now) or ticket (act in working hours). Each description gives the first step, and
# docs/operate/alerts.md has the full runbook. The labels `trunk` and `site` identify what is affected.
#
# Prometheus itself serves the page at runbook_url, from ../consoles.
groups:
  - name: tandem-partners
    interval: 10s
    rules:
      - alert: TrunkNerFell
        expr: trunk_direction:tandem_ner_fell:ratio1m{direction="egress"}
        for: 20s
        labels: {severity: page, window: 1m}
        annotations:
          summary: "NER on trunk {{ $labels.trunk }} has fallen to {{ $value | humanizePercentage }}"
          description: >-
            NER on calls to {{ $labels.trunk }} is more than 30 % below its level of the last hour. Check which SIP code
            is rising on the Trunks and partners dashboard and contact the carrier. If it persists, route the traffic to
            another trunk.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunknerfell"
      # More calls from this trunk are failing than before. The cause is usually on this switch, not at the peer.
      - alert: TrunkIngressNerFell
        expr: trunk_direction:tandem_ner_fell:ratio1m{direction="ingress"}
        for: 20s
        labels: {severity: ticket}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of calls from trunk {{ $labels.trunk }} are delivered"
          description: >-
            NER on calls from {{ $labels.trunk }} is more than 30 % below its level of the last hour. If an egress trunk
            is also alerting, that is the cause. Otherwise run `tandem route {{ $labels.trunk }} NUMBER` with a failed
            number to see why it is rejected.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkingressnerfell"
      - alert: TrunkUnreachable
        expr: max by (trunk) (trunk_gateway_site:tandem_gateway_up:max) == 0
        for: 20s
        labels: {severity: page}
        annotations:
          summary: "All gateways of trunk {{ $labels.trunk }} are down"
          description: >-
            Every gateway of {{ $labels.trunk }} is down as seen from every site. `tandem trunks` shows the reason: no
            response, `answers 503`, or a DNS failure. Calls fail over to the next trunk of the route, if there is one.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkunreachable"
      # One node registers for the whole cluster, and another takes over within seconds if it fails.
      - alert: TrunkNotRegistered
        expr: max by (trunk) (tandem_trunk_registered) == 0 unless on () node:tandem_unscraped:bool
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Registration with carrier {{ $labels.trunk }} is failing, so inbound calls cannot arrive"
          description: >-
            `tandem trunks` shows the reason. `registration refused: 403` means wrong credentials or a closed account.
            Otherwise the registrar is not responding or its name does not resolve.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunknotregistered"
      - alert: GatewayDown
        expr: |
          max by (trunk, gateway) (trunk_gateway_site:tandem_gateway_up:max) == 0
          unless on (trunk) max by (trunk) (trunk_gateway_site:tandem_gateway_up:max) == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Gateway {{ $labels.gateway }} of trunk {{ $labels.trunk }} is down from all sites"
          description: >-
            The other gateways of {{ $labels.trunk }} are carrying its calls. Tell the carrier which address is not
            responding.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#gatewaydown"
      - alert: GatewayDownAtSite
        expr: |
          trunk_gateway_site:tandem_gateway_up:max == 0
          unless on (trunk, gateway) max by (trunk, gateway) (trunk_gateway_site:tandem_gateway_up:max) == 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Site {{ $labels.site }} cannot reach gateway {{ $labels.gateway }} of trunk {{ $labels.trunk }}"
          description: >-
            Other sites can reach the gateway, so check the path from {{ $labels.site }}: IP routing, firewalls, and
            whether the carrier's allowlist includes the addresses of {{ $labels.site }}.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#gatewaydownatsite"

  # These read many series, which change only every few minutes.
  - name: tandem-trends
    interval: 1m
    rules:
      # The check of tandem_ner_fell over five minutes, for trunks with little traffic.
      - alert: TrunkNerFell
        expr: |
          (
            trunk_direction:tandem_ner:ratio5m{direction="egress", trunk!=""}
              < 0.7 * (trunk_direction:tandem_ner:ratio1h offset 10m)
          )
          and trunk_direction:tandem_calls_undelivered:ratio5m
            > (trunk_direction:tandem_calls_undelivered:ratio1h offset 10m) + 0.15
          and 300 * trunk_direction:tandem_call_attempts:rate5m >= 30
          and 3600 * (trunk_direction:tandem_call_attempts:rate1h offset 10m) >= 100
          and ((trunk_direction:tandem_ner:ratio1h offset 10m) - trunk_direction:tandem_ner:ratio5m) ^ 2
              * 300 * trunk_direction:tandem_call_attempts:rate5m
            > 16 * (trunk_direction:tandem_ner:ratio1h offset 10m) * (1 - (trunk_direction:tandem_ner:ratio1h offset 10m))
        for: 1m
        labels: {severity: page, window: 5m}
        annotations:
          summary: "NER on trunk {{ $labels.trunk }} has fallen to {{ $value | humanizePercentage }}"
          description: >-
            NER on calls to {{ $labels.trunk }} over five minutes is more than 30 % below its level of the last hour.
            Check which SIP code is rising on the Trunks and partners dashboard and contact the carrier. If it persists,
            route the traffic to another trunk.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunknerfell"
      - alert: TrunkAsrFell
        expr: |
          (
            trunk_direction:tandem_asr:ratio5m{direction="egress", trunk!=""}
              < 0.7 * (trunk_direction:tandem_asr:ratio1h offset 10m)
          )
          and trunk_direction:tandem_calls_answered_of_finished:ratio5m
            < 0.8 * (trunk_direction:tandem_calls_answered_of_finished:ratio1h offset 10m)
          and 300 * trunk_direction:tandem_call_attempts:rate5m >= 50
          and 3600 * (trunk_direction:tandem_call_attempts:rate1h offset 10m) >= 200
          and ((trunk_direction:tandem_asr:ratio1h offset 10m) - trunk_direction:tandem_asr:ratio5m) ^ 2
              * 300 * trunk_direction:tandem_call_attempts:rate5m
            > 16 * (trunk_direction:tandem_asr:ratio1h offset 10m) * (1 - (trunk_direction:tandem_asr:ratio1h offset 10m))
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "ASR on trunk {{ $labels.trunk }} has fallen to {{ $value | humanizePercentage }}"
          description: >-
            ASR on calls to {{ $labels.trunk }} is more than 30 % below its level of the last hour, although calls may
            still be delivered. Check the CDRs (`tandem cdr --trunk {{ $labels.trunk }}`) to see whether one prefix or
            all are affected.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkasrfell"
      # Needs no baseline, so it covers new trunks and outages longer than an hour.
      - alert: TrunkDeliversNothing
        expr: |
          trunk_direction:tandem_ner:ratio5m{direction="egress", trunk!=""} == 0
          and 300 * trunk_direction:tandem_call_attempts:rate5m >= 20
          and trunk_direction:tandem_calls_undelivered:ratio5m > 0.9
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "All calls to trunk {{ $labels.trunk }} are failing"
          description: >-
            Every attempt to {{ $labels.trunk }} in the last five minutes failed. Check the SIP codes and the gateway
            status (`tandem trunks`), contact the carrier, and take the trunk out with `tandem trunks disable`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkdeliversnothing"
      # ITU-T E.721 allows 11 s at the 95th percentile for international calls, but callers give up sooner.
      - alert: TrunkPddHigh
        expr: |
          (
            trunk_direction:tandem_post_dial_delay_seconds:p95_5m{trunk!=""} > 11
            or (
              trunk_direction:tandem_post_dial_delay_seconds:p95_5m{trunk!=""} > 4
              and trunk_direction:tandem_post_dial_delay_seconds:p95_5m
                > 2 * (trunk_direction:tandem_post_dial_delay_seconds:p95_1h offset 10m)
            )
          )
          and on (trunk) 300 * sum by (trunk) (trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m{le="+Inf"}) >= 30
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Post-dial delay on trunk {{ $labels.trunk }} is {{ $value | humanizeDuration }}"
          description: >-
            The 95th percentile of post-dial delay on {{ $labels.trunk }} is above 11 s, or above 4 s and twice its
            level of the last hour. Look for retransmissions to its gateways or for one slow gateway, then contact the
            carrier.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkpddhigh"
      - alert: TrunkMosLow
        expr: |
          trunk_direction:tandem_mos:p50_5m{trunk!=""} < 3.5
          and on (trunk) 300 * sum by (trunk) (trunk_direction_site:tandem_mos_count:rate5m) >= 20
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Median MOS on trunk {{ $labels.trunk }} is {{ $value | humanize }}"
          description: >-
            The median MOS on {{ $labels.trunk }} is below 3.5. Check the Quality dashboard. If one site is affected,
            the cause is that site's uplink. If all sites are, it is the peer's network.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkmoslow"
      - alert: TrunkChannelsNearLimit
        # A saturated trunk fluctuates just below its limit as calls end and new ones start.
        expr: max_over_time(trunk:tandem_channels_used:ratio[90s]) > 0.9
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Trunk {{ $labels.trunk }} is using {{ $value | humanizePercentage }} of its channels"
          description: >-
            Calls above the limit are rejected or fail over to the next trunk. Check the trunk's ACD for stuck calls. If
            traffic has really grown, agree on more channels with {{ $labels.trunk }} and raise `channels`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkchannelsnearlimit"

  - name: tandem-audio
    interval: 30s
    rules:
      - alert: TrunkOneWayAudio
        expr: |
          sum by (trunk, direction) (increase(tandem_media_one_way_total{trunk!=""}[2m])) >= 5
            > 0.05 * 120 * sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1m)
        labels: {severity: page}
        annotations:
          summary: "One-way audio on {{ $value | printf \"%.0f\" }} calls: no RTP from trunk {{ $labels.trunk }}"
          description: >-
            In two minutes, {{ $value | printf "%.0f" }} answered calls had no audio from {{ $labels.trunk }} while the other
            party was sending. Inspect one with `tandem calls show ID`. Check its SDP address and whether packets are
            dropped (source, payload).
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunkonewayaudio"
      - alert: TrunkNoAudio
        expr: |
          sum by (trunk, direction) (increase(tandem_media_silent_total{trunk!=""}[2m])) >= 5
            > 0.05 * 120 * sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1m)
        labels: {severity: page}
        annotations:
          summary: "No audio on {{ $value | printf \"%.0f\" }} calls of trunk {{ $labels.trunk }}"
          description: >-
            In two minutes, {{ $value | printf "%.0f" }} answered calls of {{ $labels.trunk }} had no audio in either
            direction. If many trunks are affected, check [media] advertise and the site's firewall. If only this one
            is, check its SDP.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunknoaudio"

  - name: tandem-credit
    interval: 1m
    rules:
      # Active calls are charged only when they end, so subtract their cost so far from the remaining credit.
      - record: account:tandem_account_unbilled:sum
        expr: sum by (account) (tandem_account_unbilled) or max by (account) (tandem_account_charged_total) * 0
      # Only the Raft leader counts charges, so only one of an account's series changes at a time.
      - alert: AccountRunsLow
        expr: |
          max by (account) (tandem_account_left) - account:tandem_account_unbilled:sum
            < 4 * (
              max by (account) (increase(tandem_account_charged_total[1h])) + account:tandem_account_unbilled:sum
                - (account:tandem_account_unbilled:sum offset 1h or account:tandem_account_unbilled:sum * 0)
            )
          or max by (account) (tandem_account_left) - account:tandem_account_unbilled:sum <= 0
            and account:tandem_account_charged:increase1d + account:tandem_account_unbilled:sum > 0
          or max by (account) (tandem_account_left_today) - account:tandem_account_unbilled:sum
            < 0.05 * (account:tandem_account_charged:increase1d + account:tandem_account_unbilled:sum)
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Account {{ $labels.account }} has less than four hours of credit or is near its daily limit"
          description: >-
            At the last hour's rate, calls from {{ $labels.account }} will soon be rejected or already are, or it has
            used 95 % of its daily limit. Check the balance with `tandem accounts`, notify the customer, and post the
            payment when it arrives.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#accountrunslow"

  - name: tandem-nodes
    interval: 10s
    rules:
      - alert: SiteDown
        expr: count by (site) (node:tandem_down:bool) == site:tandem_nodes:count
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "Site {{ $labels.site }} is down: all of its nodes ({{ $value }}) are unreachable"
          description: >-
            No node in {{ $labels.site }} is reachable. Its calls fail over automatically, with no manual promotion. On
            the Failover dashboard, check that takeovers complete and unreplicated calls fall. Then check the power,
            uplink and hosts of {{ $labels.site }}.
          runbook_url: "{{ $externalURL }}/consoles/lose-a-site.html"
      - alert: NodeDown
        expr: node:tandem_down:bool
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "Node {{ $labels.node }} in {{ $labels.site }} is down"
          description: >-
            Neither Prometheus nor any other node can reach {{ $labels.node }}. Its calls fail over automatically. Check
            the machine and `journalctl -u tandem`. Exit code 2 means that node.toml is invalid.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodedown"
      # An upgrade causes one or two restarts. A crashing node is back before NodeDown fires.
      - alert: NodeRestarts
        expr: changes(process_start_time_seconds{job="tandem"}[15m]) >= 3
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} has started {{ $value }} times in 15 minutes"
          description: >-
            The node keeps crashing or being killed. Read the last lines before each restart in `journalctl -u tandem`
            or the previous container's log. Drain the node so that it loses no more calls.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#noderestarts"
      # Catches repeated short stalls, such as half of every second. They are audible and make other nodes look slow.
      - alert: NodeStarved
        expr: rate(tandem_stalled_seconds_total[1m]) > 0.1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is stalled for {{ $value | humanizePercentage }} of the time"
          description: >-
            The node is starved of CPU by an overloaded host or a container CPU limit. Its calls have audio gaps, and it
            delays calls at other sites. Drain it, then investigate the machine.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodestarved"
      - alert: NodeStoodStill
        expr: increase(tandem_stalled_seconds_total[10m]) > 1
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} stalled for {{ $value | humanizeDuration }}"
          description: >-
            The machine was paused, for example by a snapshot, a live migration or a hung disk. Other nodes took over
            its calls if a pause exceeded one second. The node's log shows when it happened.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodestoodstill"
      - alert: NameServersFail
        expr: increase(tandem_dns_failures_total[2m]) >= 5
        for: 30s
        labels: {severity: ticket}
        annotations:
          summary: "DNS lookups are failing on {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            Gateways are being called at their cached addresses, for up to three days. A restart would lose that cache.
            The log lists the failing names. If all names fail, check your DNS servers; if one does, check that
            carrier's DNS zone.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nameserversfail"
      - alert: DnsNameWithdrawn
        expr: increase(tandem_dns_withdrawn_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "A DNS name that {{ $labels.node }} in {{ $labels.site }} uses no longer exists"
          description: >-
            If the name has no other target, the node uses the cached records for one more hour, and calls then fail.
            Find the name by searching its log for `no longer exist`, and contact the carrier.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#dnsnamewithdrawn"
      - alert: NodeLeftDrained
        expr: tandem_node_drained == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} has been drained for an hour"
          description: >-
            The node takes no calls. If the maintenance is over, run `tandem cluster undrain {{ $labels.node }}`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodeleftdrained"
      - alert: NodeNotScraped
        expr: node:tandem_unscraped:bool
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.node }} in {{ $labels.site }}, but other nodes can reach it"
          description: >-
            {{ $labels.node }} is running, but its metrics and alerts are missing. Check the token (scope metrics), the
            firewall and the scrape duration.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodenotscraped"
      - alert: NodeSeenByFew
        expr: |
          up{job="tandem"} == 1
          and on (node) node:tandem_node_up:min == 0
          and on (node) node:tandem_node_up:max == 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is reachable from only some nodes"
          description: >-
            There is a partial network partition around {{ $labels.node }}. Calls continue, but a second failure could
            drop some. Run `tandem cluster status --node` against each node to find the broken link, then check the port
            of [cluster] listen on it.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#nodeseenbyfew"
      - alert: UplinkLost
        expr: max_over_time(tandem_uplink_lost[5m]) == 1
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} cannot reach any peer"
          description: >-
            Carriers and customers answer other nodes but not this one. It has handed over its calls and returns to service
            by itself. Check the transit link, routing and firewall of {{ $labels.site }}.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#uplinklost"
      - alert: RaftNoLeader
        expr: |
          (sum(tandem_raft_leader) or vector(0)) == 0
          and on () count(up{job="tandem"} == 1) > 0
          unless on () node:tandem_unscraped:bool
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The cluster has no Raft leader"
          description: >-
            Each node keeps serving calls within its share of the trunk limits, but configuration changes and takeovers
            are impossible. Usually most voters are down or partitioned. Run `tandem cluster status` on each node, then
            bring the missing nodes back.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#raftnoleader"
      # A normal election takes only a second or two. There is no `for`, so that this fires within 30 seconds.
      - alert: RaftStandsStill
        expr: tandem_raft_waiting_seconds > 5 and on (node) tandem_raft_leader == 1
        labels: {severity: page}
        annotations:
          summary: "Raft leader {{ $labels.node }} in {{ $labels.site }} has committed nothing for {{ $value | humanizeDuration }}"
          description: >-
            {{ $labels.node }} cannot replicate its log to a majority of the voters. Calls continue, but configuration
            changes and takeovers are impossible. `tandem cluster status` shows which voters are down, and the log of
            {{ $labels.node }} lists the lagging nodes.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#raftstandsstill"
      # A lease is renewed every 0.2 s. It is shorter than 1 s only while renewals are prompt.
      - alert: LeaseNearItsEnd
        expr: |
          (
            avg_over_time(tandem_lease_remaining_seconds[1m]) < 0.4
            unless on (node) max_over_time(tandem_raft_leader[1m]) == 1
            unless on (node) min_over_time(tandem_lease_requested_seconds[1m]) < 1
            or avg_over_time(tandem_lease_remaining_seconds[1m]) < 0.1
          )
          and max_over_time(tandem_lease_remaining_seconds[1m]) > 0
        for: 30s
        labels: {severity: ticket}
        annotations:
          summary: "Lease renewals of {{ $labels.node }} in {{ $labels.site }} are late"
          description: >-
            {{ $labels.node }} has {{ $value | humanize }} s of its lease left on average.
            The network to the leader is slow, or one of the two machines is overloaded. If the lease
            expires, the calls of {{ $labels.node }} are paused and other nodes take them over.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#leasenearitsend"
      - alert: LeaseLost
        expr: max_over_time(tandem_lease_remaining_seconds[30s]) == 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} has lost its lease"
          description: >-
            The node cannot reach the Raft leader, or there is no leader, so it is running in isolation. If RaftNoLeader
            is also firing, fix that first. Otherwise check the network between {{ $labels.site }} and the other sites.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#leaselost"
      - alert: TablesBehind
        expr: scalar(max(tandem_table_revision)) - tandem_table_revision > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is {{ $value }} configuration revisions behind"
          description: >-
            The node is routing with outdated tables. Check that it can reach the Raft leader (`tandem cluster status`)
            and that its disk is healthy. If both are fine, restart it.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#tablesbehind"
      - alert: TablesAstray
        expr: max_over_time(tandem_tables_astray[1m]) == 1
        labels: {severity: page}
        annotations:
          summary: "The tables of {{ $labels.node }} in {{ $labels.site }} have diverged from the cluster"
          description: >-
            Run `tandem doctor`. If a machine was restored from an image, changes and payments are refused until you
            run `tandem cluster resolve`. Otherwise the node copies the leader's tables, which takes seconds.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#tablesastray"
      - alert: ClocksDiffer
        expr: abs(tandem_clock_ahead_seconds) >= 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.peer }} differs by {{ $value | humanizeDuration }} from that of {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            CDRs of calls that move between nodes will have wrong timestamps. If several nodes report
            {{ $labels.peer }}, check time synchronisation on that machine.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#clocksdiffer"
      - alert: ActorRestarts
        expr: sum by (node, site, actor) (increase(tandem_actor_restarts_total[10m])) >= 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.actor }} on {{ $labels.node }} in {{ $labels.site }} was restarted {{ $value | printf \"%.0f\" }} times in 10 minutes"
          description: >-
            This is a bug, possibly triggered by a peer. Save the log of {{ $labels.node }} around the word `panicked`
            and report it. If the restarts continue, drain the node.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#actorrestarts"
      - alert: DiskAlmostFull
        expr: tandem_disk_free_bytes / tandem_disk_size_bytes < 0.05
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.node }} in {{ $labels.site }} has {{ $value | humanizePercentage }} free"
          description: >-
            A node that cannot store CDRs stops accepting calls. Move old files out of data_dir/cdr first. Never touch
            tables/ or outbox/.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#diskalmostfull"
      - alert: DiskFilling
        expr: |
          tandem_disk_free_bytes / tandem_disk_size_bytes < 0.3
          and predict_linear(tandem_disk_free_bytes[1h], 24 * 3600) < 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.node }} in {{ $labels.site }} will be full within a day"
          description: >-
            {{ $value | humanizePercentage }} of the disk is free. Check that the CDR collector is still removing files
            from data_dir/cdr.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#diskfilling"
      - alert: CertificateExpiresSoon
        expr: tandem_certificate_expiry_timestamp_seconds - time() < 21 * 86400
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "Certificate {{ $labels.file }} on {{ $labels.node }} in {{ $labels.site }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Issue a new certificate from the same CA and install it. The node reloads it automatically.
          runbook_url: "{{ $externalURL }}/consoles/certificates.html"
      - alert: CertificateExpires
        expr: tandem_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Certificate {{ $labels.file }} on {{ $labels.node }} in {{ $labels.site }} expires in {{ $value | humanizeDuration }}"
          description: >-
            After expiry, new TLS connections will fail. For [cluster.tls], {{ $labels.node }} will be cut off from the
            cluster when a connection breaks. For [sip.tls], calls over TLS will fail. Install a new certificate now;
            the node reloads it automatically.
          runbook_url: "{{ $externalURL }}/consoles/certificates.html"
      - alert: StirListOverdue
        expr: tandem_stir_list_due_timestamp_seconds < time()
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "STIR/SHAKEN list {{ $labels.list }} on {{ $labels.node }} in {{ $labels.site }} is expired or missing"
          description: >-
            The node may accept revoked certificates, or reject valid ones. Replace the file, or see the node's log for
            why the download fails.
          runbook_url: "{{ $externalURL }}/consoles/certificates.html#stirshaken-lists"
      - alert: Overload
        expr: |
          max by (node, site) (tandem_overload_level) > 0
          or sum by (node, site) (rate(tandem_sip_rejected_total{reason="overload"}[1m])) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is overloaded and rejecting calls"
          description: >-
            {{ $labels.node }} is receiving more calls than it can carry. Find the trunk whose traffic has grown on the
            Trunks and partners dashboard. Lower its `cps`, or move traffic to other nodes.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#overload"
      - alert: QueueFull
        expr: sum by (node, site, queue) (increase(tandem_queue_full_total[5m])) > 10
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Queue {{ $labels.queue }} on {{ $labels.node }} in {{ $labels.site }} overflowed {{ $value | printf \"%.0f\" }} times"
          description: >-
            Entries that did not fit were dropped. The runbook explains what each queue holds and the impact.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#queuefull"
      - alert: RecorderFailing
        expr: sum by (node, site) (increase(tandem_siprec_sessions_total{result!="started"}[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "SIPREC sessions from {{ $labels.node }} in {{ $labels.site }} are failing"
          description: >-
            Calls may go unrecorded, or are ended if their recording is required. The node's log names the recorder and
            the reason.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#recorderfailing"
      - alert: MediaPortsLow
        expr: |
          tandem_relay_free_port_pairs < 100
          or sum by (node, site) (increase(tandem_relay_refused_total[1m])) > 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is running out of media ports"
          description: >-
            Calls that get no ports are rejected. Widen [media] ports or add an address, raise LimitNOFILE to match,
            then drain and restart the node.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#mediaportslow"
      - alert: MediaEngineBusy
        expr: tandem_media_engine_budget_ratio > 0.8
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is running out of CPU time for transcoding"
          description: >-
            Once the budget is used up, calls without a common codec are rejected. Raise [media] engine_cores or add
            a node.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#mediaenginebusy"
      - alert: FilesNearLimit
        expr: process_open_fds{job="tandem"} / process_max_fds{job="tandem"} > 0.9
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is using {{ $value | humanizePercentage }} of its open file limit"
          description: >-
            Each call with audio needs four sockets. Raise LimitNOFILE in the systemd unit, then drain and restart the
            node.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#filesnearlimit"

  - name: tandem-calls
    interval: 10s
    rules:
      # Without traffic nothing fails, so no other alert detects a broken uplink, firewall or DNS record. The normal
      # evening decline is too gradual to trigger this.
      - alert: CallsStopped
        expr: |
          (sum(trunk_direction:tandem_call_attempts:rate5m{direction="ingress"}) or vector(0))
            < 0.1 * sum(trunk_direction:tandem_call_attempts:rate1h{direction="ingress"} offset 10m)
          and 3600 * sum(trunk_direction:tandem_call_attempts:rate1h{direction="ingress"} offset 10m) >= 600
          unless on () max(up{job="tandem"}) == 0
          unless on () node:tandem_unscraped:bool
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Inbound traffic has almost stopped: {{ $value | printf \"%.2f\" }} calls per second"
          description: >-
            Traffic was ten times higher in the previous hour. From outside your network, check that your SIP addresses
            are reachable and that their DNS names resolve.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#callsstopped"
      # Typical causes are a configuration change, a limit, or a node that rejects calls. One trunk is a ticket
      # (TrunkIngressNerFell), but most of all traffic is a page.
      - alert: CallsFail
        expr: |
          clamp_max(
            sum(direction:tandem_calls_undelivered:rate1m{direction="ingress"})
              / sum(direction:tandem_call_attempts:rate1m{direction="ingress"}),
            1
          ) > 0.5
          and 60 * sum(direction:tandem_call_attempts:rate1m{direction="ingress"}) >= 20
        for: 20s
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of all inbound calls are not delivered"
          description: >-
            `tandem cdr --failed` shows the reasons. For a sudden rise in 404 or 403, check `tandem history` for a
            recent change and revert it with `tandem rollback`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#callsfail"
      # Calls to unregistered phones count as delivered, so the NER alerts do not cover this.
      - alert: PhonesGone
        expr: |
          sum(tandem_registrations) < 0.5 * sum(tandem_registrations offset 10m)
          and sum(tandem_registrations offset 10m) >= 20
          unless on () node:tandem_unscraped:bool
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The number of registered phones has halved: {{ $value }} remain"
          description: >-
            Calls to unregistered phones get 480. `tandem numbers` shows who is affected. If it is one customer, the
            problem is in their network. If it is all customers, the problem is in yours.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#phonesgone"
      # A single-site cluster cannot replicate calls to another site, so it is excluded.
      - alert: CallsUnprotected
        expr: |
          sum by (site) (tandem_calls_unprotected) > 10
          and sum by (site) (tandem_calls_unprotected) > 0.05 * site:tandem_calls_active:sum
          and on () count(count by (site) (up{job="tandem"})) > 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} calls in {{ $labels.site }} are not replicated to another site"
          description: >-
            These calls would be lost if {{ $labels.site }} failed. Check whether another site is down or draining, or
            whether the link from {{ $labels.site }} is slow (checkpoint lag). If two sites remain, the number should
            fall to zero within seconds.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#callsunprotected"
      - alert: CheckpointLagHigh
        expr: |
          histogram_quantile(0.99, sum by (site, le) (rate(tandem_checkpoint_lag_seconds_bucket[5m]))) > 0.25
          or sum by (site) (rate(tandem_checkpoints_late_total[5m]))
            > 0.05 * sum by (site) (trunk_direction_site:tandem_call_attempts:rate5m{direction="ingress"}) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "Call replication from {{ $labels.site }} is slow"
          description: >-
            Calls wait for their checkpoint to be acknowledged, then time out and proceed without a replica. Check the
            round-trip times from {{ $labels.site }} on the Cluster dashboard, and the CPU load of its standby nodes.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#checkpointlaghigh"
      - alert: TakeoversFail
        expr: |
          sum by (site) (increase(tandem_takeover_calls_total{result=~"silent|refused|unreadable"}[5m])) >= 5
          and sum by (site) (increase(tandem_takeover_calls_total{result=~"silent|refused|unreadable"}[5m]))
            > 0.05 * sum by (site) (increase(tandem_takeover_calls_total[5m]))
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.site }} failed to take over {{ $value | printf \"%.0f\" }} calls from a failed node"
          description: >-
            `silent` means that a party did not answer the re-INVITE from the new address; check that the peer allows
            the addresses of {{ $labels.site }}. `unreadable` means that the nodes run incompatible versions.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#takeoversfail"
      # The counter appears with its first call, which increase() would miss, so a new series counts in full.
      - alert: TrunkTakeoversFail
        expr: |
          sum by (trunk, outcome) (
            (tandem_takeover_failures_total{outcome!="gone"} unless tandem_takeover_failures_total offset 15m)
              unless on (node) up offset 15m == 0
              or increase(tandem_takeover_failures_total{outcome!="gone"}[15m])
          ) >= 3
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | printf \"%.0f\" }} calls were lost because {{ or $labels.trunk \"phones\" }} did not follow a takeover"
          description: >-
            The peer ignored (`silent`) or rejected (`refused`) the re-INVITE from another site. Ask it to allow the
            addresses of all sites.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#trunktakeoversfail"
      # Files are written every five seconds, so the normal backlog is a few seconds of CDRs.
      - alert: CdrOutboxGrows
        expr: |
          min_over_time(tandem_cdr_pending[2m]) > 1000
          and deriv(tandem_cdr_pending[5m]) > 0
        for: 2m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} CDRs are waiting for export on {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            The CDRs are safely stored but have not been written to CSV files. Look for `failed to export
            CDRs` in the node's log, and check its disk.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdroutboxgrows"
      # A single occurrence means only that the disk was slow to confirm; the CDRs were stored.
      - alert: CdrNotStoring
        expr: tandem_cdr_storing == 0
        for: 10s
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} cannot store CDRs and has stopped accepting calls"
          description: >-
            The disk is full, failing or too slow, so calls go to other nodes. Free space by moving old files out of
            data_dir/cdr, or replace the disk.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrnotstoring"
      - alert: CdrFailed
        expr: |
          sum by (node, site) (increase(tandem_cdr_failed_total[5m])) > 0
          or sum by (node, site) (increase(tandem_cdr_sync_failed_total[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} failed to store a CDR"
          description: >-
            A CDR was lost, or is being held in memory after a disk error. Check for a full or failing disk. The node
            accepts no calls while it cannot store CDRs.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrfailed"
      - alert: BackupOverdue
        expr: max by (node, site) (tandem_backup_overdue) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} reports an old or incomplete backup"
          description: "`tandem doctor` and `tandem backup now` on that node show the reason."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#backupoverdue"
      - alert: StorageUnconfirmed
        expr: max by (site, check) (tandem_storage_warnings{check!="backup"}) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "Nodes in {{ $labels.site }} cannot confirm their {{ $labels.check }} setting"
          description: "Data is kept for longer than intended, or a sink misses CDRs. `tandem doctor` has the details."
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#storageunconfirmed"
      - alert: RecordingStorageFailing
        expr: sum by (node, site, storage) (increase(tandem_recording_failures_total[5m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} cannot store recordings ({{ $labels.storage }})"
          description: >-
            No audio is lost while another storage works. The node's log gives the reason.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#recordingstoragefailing"
      - alert: RecordingLost
        expr: sum by (node, site) (increase(tandem_recording_lost_seconds_total[5m])) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} is losing recorded audio"
          description: >-
            No storage accepts recordings. They have gaps, and calls whose recording is required are being ended.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#recordinglost"
      - alert: CdrSinkBehind
        expr: tandem_cdr_sink_lag_seconds > 600
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "CDR sink {{ $labels.sink }} is {{ $value | humanizeDuration }} behind on {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            The destination is down, slow or full. The node keeps the CDRs and retries. Look for `failed to write to a
            sink` in its log.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrsinkbehind"
      - alert: CdrSinkBacklogNotReplicated
        expr: tandem_cdr_sink_unreplicated_rows > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} CDRs for sink {{ $labels.sink }} exist only on {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            The sink's backlog has outgrown the replica on another node. The sink would miss these CDRs if the node's
            disk failed, and will miss them once the CDR log reaches 8 GB.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrsinkbacklognotreplicated"
      - alert: TooFewCopies
        expr: max by (node, site, kind) (tandem_sole_copies) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} has the only copy of some {{ $labels.kind }}"
          description: >-
            That data is lost if the node's disk fails. Start or remove the nodes that are down, and check for full disks.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#toofewcopies"
      - alert: CdrHistoryLost
        expr: max(tandem_history_gaps - min_over_time(tandem_history_gaps[1d])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "The CDR history has lost calls of {{ $value }} days"
          description: >-
            Reports and invoices for those days are incomplete. Restore the calls from a backup.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrhistorylost"
      - alert: CdrSinkRejects
        expr: sum by (node, site, sink) (increase(tandem_cdr_sink_rejected_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "CDR sink {{ $labels.sink }} rejected CDRs of {{ $labels.node }} in {{ $labels.site }}"
          description: >-
            The rows and the reasons are in data_dir/cdr-rejected on that node.
            Remove the cause, and run `tandem sinks replay`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrsinkrejects"
      - alert: StreamFailing
        # A series begins with its first failure, which `increase` does not see.
        expr: >-
          sum by (stream) (
            increase(tandem_stream_connections_total{result!="opened"}[10m]) > 0
            or (
              tandem_stream_connections_total{result!="opened"}
              unless tandem_stream_connections_total{result!="opened"} offset 10m
            )
          )
        labels: {severity: ticket}
        annotations:
          summary: "Calls cannot reach the service of stream {{ $labels.stream }}, or lose it"
          description: >-
            New calls go to their fallback, and established ones hear silence while they reconnect. The nodes' logs
            have the reason in lines that begin with `stream:`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#streamfailing"
      - alert: WebhookBehind
        expr: max by (webhook) (tandem_webhook_lag_seconds) > 600
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "Webhook {{ $labels.webhook }} has not accepted an event for ten minutes"
          description: >-
            The receiver is down, slow or rejects events. They are retried for up to 24 hours. See the errors with
            `tandem deliveries --failed`.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#webhookbehind"
      - alert: EventsLost
        expr: sum by (node, site) (increase(tandem_events_lost_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.site }} lost events"
          description: >-
            Events expired before a webhook accepted them, or could not be stored. Subscribers should reread the current
            state from the API.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#eventslost"
      - alert: CdrNotCopied
        expr: |
          tandem_cdr_unreplicated_seconds > 30
          and on () count(up{job="tandem"} == 1) > 1
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "CDRs on {{ $labels.node }} in {{ $labels.site }} have not been replicated for {{ $value | humanizeDuration }}"
          description: >-
            These CDRs would be lost if the node's disk failed. Check that the node holding its replica is up and has
            free disk space.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#cdrnotcopied"
      - alert: MediaGapLong
        expr: |
          histogram_quantile(0.95, sum by (site, le) (increase(tandem_media_gap_seconds_bucket[5m]))) > 3
          and sum by (site) (increase(tandem_media_gap_seconds_count[5m])) >= 10
        labels: {severity: ticket}
        annotations:
          summary: "Calls taken over by {{ $labels.site }} had an audio gap of {{ $value | humanizeDuration }}"
          description: >-
            The 95th percentile of the audio gap is above 3 s. Note the time, and compare it with the takeover times and
            the CPU load of {{ $labels.site }}.
          runbook_url: "{{ $externalURL }}/consoles/alerts.html#mediagaplong"
