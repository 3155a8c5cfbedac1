# Recording rules. The terms are defined as follows:
#
# attempts   Calls received from a trunk (ingress), or routing attempts sent to it (egress; one call may make several).
#            Retransmissions and unauthenticated INVITEs (unknown source, digest challenge) are not counted.
# ASR        Answer-seizure ratio (ITU-T E.425): answered / attempts.
# NER        Network effectiveness ratio (ITU-T E.425): delivered / attempts, regardless of user behaviour. A call
#            counts as delivered if it was answered or failed with:
#              486, 600  busy
#              480       no answer, including Tandem's own ring timeout (Q.850 19)
#              487       cancelled by the caller, which E.425 counts as no answer
#              603, 607  declined by the callee (RFC 3398 maps Q.850 21 from a user to 603)
#            These count as not delivered: 404 and 484 (wrong numbers point to routing or number data, and E.425 does
#            not list them), 408 (gateway timeout), 403 and 608 (rejected by the network), other 4xx, and all 5xx.
# undelivered, answered of finished
#            Undelivered failures / attempts, and answers / (answers + failures). After a sudden traffic increase, ASR
#            and NER dip because attempts precede their answers. These two ratios do not, so the alerts check both.
# ACD        Average call duration: total seconds / number of answered calls that ended.
# PDD        Post-dial delay: from the INVITE to the first 180 or 183, or to the answer if there was neither.
# MOS        Mean opinion score of ended calls, from the E-model. The 10th percentile tracks the worst tenth of calls.
# channels   Calls in both directions across all sites, including those in setup / the limit, if there is one.
#
# Rule names follow level:metric:operation. Calls of SIP users have an empty trunk label. A trunk without calls has no
# series here, except for the status of its gateways.
#
# A rule's cost is the number of series that it reads, so each group runs only as often as its alerts need. An interval
# must stay below the five minutes after which Prometheus drops a series. ../measure.py measures the cost.
groups:
  # One-minute rates, for fast alerts.
  - name: tandem-trunks-1m
    interval: 40s
    rules:
      - record: trunk_direction_site:tandem_call_attempts:rate1m
        expr: sum by (trunk, direction, site) (rate(tandem_call_attempts_total[1m])) > 0
      - record: trunk_direction_site:tandem_calls_unanswered:rate1m
        expr: sum by (trunk, direction, site) (rate(tandem_call_failures_total{sip_code=~"480|486|487|600|603|607"}[1m])) > 0
      - record: trunk_direction_site:tandem_calls_undelivered:rate1m
        expr: sum by (trunk, direction, site) (rate(tandem_call_failures_total{sip_code!~"480|486|487|600|603|607"}[1m])) > 0
      - record: trunk_direction_site:tandem_call_failures:rate1m
        expr: |
          trunk_direction_site:tandem_calls_unanswered:rate1m + trunk_direction_site:tandem_calls_undelivered:rate1m
            or trunk_direction_site:tandem_calls_unanswered:rate1m
            or trunk_direction_site:tandem_calls_undelivered:rate1m
            or trunk_direction_site:tandem_call_attempts:rate1m * 0
      - record: trunk_direction_site:tandem_calls_answered:rate1m
        expr: |
          sum by (trunk, direction, site) (rate(tandem_calls_answered_total[1m])) > 0
            or trunk_direction_site:tandem_call_failures:rate1m * 0
      - record: trunk_direction_site:tandem_calls_delivered:rate1m
        expr: |
          trunk_direction_site:tandem_calls_answered:rate1m
            + (trunk_direction_site:tandem_calls_unanswered:rate1m or trunk_direction_site:tandem_calls_answered:rate1m * 0)
      - record: trunk_direction:tandem_call_attempts:rate1m
        expr: sum by (trunk, direction) (trunk_direction_site:tandem_call_attempts:rate1m)
      - record: trunk_direction:tandem_asr:ratio1m
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1m)
              / trunk_direction:tandem_call_attempts:rate1m,
            1
          )
      - record: trunk_direction:tandem_ner:ratio1m
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_delivered:rate1m)
              / trunk_direction:tandem_call_attempts:rate1m,
            1
          )
      - record: trunk_direction:tandem_calls_undelivered:ratio1m
        expr: |
          clamp_max(
            (
              sum by (trunk, direction) (trunk_direction_site:tandem_calls_undelivered:rate1m)
                or trunk_direction:tandem_call_attempts:rate1m * 0
            ) / trunk_direction:tandem_call_attempts:rate1m,
            1
          )
      - record: trunk_direction:tandem_calls_answered_of_finished:ratio1m
        expr: |
          sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1m)
            / (
              sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1m)
                + sum by (trunk, direction) (trunk_direction_site:tandem_call_failures:rate1m) > 0
            )
      # Compares the last minute's NER with the previous hour's, to catch a carrier that starts answering 503. All four
      # conditions must hold: NER fell by 30 %; failures rose (a sudden traffic increase lowers NER briefly without
      # any); there were at least 30 attempts; and the fall exceeds four standard deviations for that sample size.
      - record: trunk_direction:tandem_ner_fell:ratio1m
        expr: |
          (
            trunk_direction:tandem_ner:ratio1m{trunk!=""}
              < 0.7 * (trunk_direction:tandem_ner:ratio1h offset 5m)
          )
          and trunk_direction:tandem_calls_undelivered:ratio1m
            > (trunk_direction:tandem_calls_undelivered:ratio1h offset 5m) + 0.15
          and 60 * trunk_direction:tandem_call_attempts:rate1m >= 30
          and 3600 * (trunk_direction:tandem_call_attempts:rate1h offset 5m) >= 200
          and ((trunk_direction:tandem_ner:ratio1h offset 5m) - trunk_direction:tandem_ner:ratio1m) ^ 2
              * 60 * trunk_direction:tandem_call_attempts:rate1m
            > 16 * (trunk_direction:tandem_ner:ratio1h offset 5m) * (1 - (trunk_direction:tandem_ner:ratio1h offset 5m))
      - record: direction:tandem_call_attempts:rate1m
        expr: sum by (direction) (trunk_direction:tandem_call_attempts:rate1m)
      - record: direction:tandem_calls_undelivered:rate1m
        expr: sum by (direction) (trunk_direction_site:tandem_calls_undelivered:rate1m)

  # Rates for dashboards, and for alerts on trunks with little traffic.
  - name: tandem-trunks-5m
    interval: 2m
    rules:
      - record: trunk_direction_site:tandem_call_attempts:rate5m
        expr: sum by (trunk, direction, site) (rate(tandem_call_attempts_total[5m])) > 0
      - record: trunk_direction_site:tandem_calls_unanswered:rate5m
        expr: sum by (trunk, direction, site) (rate(tandem_call_failures_total{sip_code=~"480|486|487|600|603|607"}[5m])) > 0
      - record: trunk_direction_site:tandem_calls_undelivered:rate5m
        expr: sum by (trunk, direction, site) (rate(tandem_call_failures_total{sip_code!~"480|486|487|600|603|607"}[5m])) > 0
      - record: trunk_direction_site:tandem_call_failures:rate5m
        expr: |
          trunk_direction_site:tandem_calls_unanswered:rate5m + trunk_direction_site:tandem_calls_undelivered:rate5m
            or trunk_direction_site:tandem_calls_unanswered:rate5m
            or trunk_direction_site:tandem_calls_undelivered:rate5m
            or trunk_direction_site:tandem_call_attempts:rate5m * 0
      - record: trunk_direction_site:tandem_calls_answered:rate5m
        expr: |
          sum by (trunk, direction, site) (rate(tandem_calls_answered_total[5m])) > 0
            or trunk_direction_site:tandem_call_failures:rate5m * 0
      - record: trunk_direction_site:tandem_calls_delivered:rate5m
        expr: |
          trunk_direction_site:tandem_calls_answered:rate5m
            + (trunk_direction_site:tandem_calls_unanswered:rate5m or trunk_direction_site:tandem_calls_answered:rate5m * 0)
      - record: trunk_direction_site:tandem_asr:ratio5m
        expr: clamp_max(trunk_direction_site:tandem_calls_answered:rate5m / trunk_direction_site:tandem_call_attempts:rate5m, 1)
      - record: trunk_direction_site:tandem_ner:ratio5m
        expr: clamp_max(trunk_direction_site:tandem_calls_delivered:rate5m / trunk_direction_site:tandem_call_attempts:rate5m, 1)
      - record: trunk_direction:tandem_call_attempts:rate5m
        expr: sum by (trunk, direction) (trunk_direction_site:tandem_call_attempts:rate5m)
      - record: trunk_direction:tandem_asr:ratio5m
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate5m)
              / trunk_direction:tandem_call_attempts:rate5m,
            1
          )
      - record: trunk_direction:tandem_ner:ratio5m
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_delivered:rate5m)
              / trunk_direction:tandem_call_attempts:rate5m,
            1
          )
      - record: trunk_direction:tandem_calls_undelivered:ratio5m
        expr: |
          clamp_max(
            (
              sum by (trunk, direction) (trunk_direction_site:tandem_calls_undelivered:rate5m)
                or trunk_direction:tandem_call_attempts:rate5m * 0
            ) / trunk_direction:tandem_call_attempts:rate5m,
            1
          )
      - record: trunk_direction:tandem_calls_answered_of_finished:ratio5m
        expr: |
          sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate5m)
            / (
              sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate5m)
                + sum by (trunk, direction) (trunk_direction_site:tandem_call_failures:rate5m) > 0
            )
      - record: trunk:tandem_calls_active:sum
        expr: sum by (trunk) (tandem_calls_active{trunk!=""} > 0)
      - record: site:tandem_calls_active:sum
        expr: sum by (site) (tandem_calls_active{direction="ingress"})

  # Histograms have most of the series, so each is read only once.
  - name: tandem-quality
    interval: 4m
    rules:
      - record: trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m
        expr: |
          sum by (trunk, direction, site, le) (rate(tandem_post_dial_delay_seconds_bucket[5m]))
            and ignoring (le) sum by (trunk, direction, site) (rate(tandem_post_dial_delay_seconds_bucket{le="+Inf"}[5m])) > 0
      - record: trunk_direction_site:tandem_post_dial_delay_seconds:p50_5m
        expr: histogram_quantile(0.5, trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m)
      - record: trunk_direction_site:tandem_post_dial_delay_seconds:p95_5m
        expr: histogram_quantile(0.95, trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m)
      - record: trunk_direction:tandem_post_dial_delay_seconds:p50_5m
        expr: histogram_quantile(0.5, sum without (site) (trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m))
      - record: trunk_direction:tandem_post_dial_delay_seconds:p95_5m
        expr: histogram_quantile(0.95, sum without (site) (trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m))
      - record: trunk_direction_site:tandem_mos_bucket:rate5m
        expr: |
          sum by (trunk, direction, site, le) (rate(tandem_mos_bucket[5m]))
            and ignoring (le) sum by (trunk, direction, site) (rate(tandem_mos_bucket{le="+Inf"}[5m])) > 0
      - record: trunk_direction_site:tandem_mos:p10_5m
        expr: histogram_quantile(0.1, trunk_direction_site:tandem_mos_bucket:rate5m)
      - record: trunk_direction_site:tandem_mos:p50_5m
        expr: histogram_quantile(0.5, trunk_direction_site:tandem_mos_bucket:rate5m)
      - record: trunk_direction:tandem_mos:p10_5m
        expr: histogram_quantile(0.1, sum without (site) (trunk_direction_site:tandem_mos_bucket:rate5m))
      - record: trunk_direction:tandem_mos:p50_5m
        expr: histogram_quantile(0.5, sum without (site) (trunk_direction_site:tandem_mos_bucket:rate5m))
      - record: trunk_direction_site:tandem_mos_sum:rate5m
        expr: sum by (trunk, direction, site) (rate(tandem_mos_sum[5m])) > 0
      - record: trunk_direction_site:tandem_mos_count:rate5m
        expr: sum by (trunk, direction, site) (rate(tandem_mos_count[5m])) > 0
      - record: trunk_direction_site:tandem_mos:avg_5m
        expr: trunk_direction_site:tandem_mos_sum:rate5m / trunk_direction_site:tandem_mos_count:rate5m
      - record: trunk_direction:tandem_mos:avg_5m
        expr: |
          sum without (site) (trunk_direction_site:tandem_mos_sum:rate5m)
            / sum without (site) (trunk_direction_site:tandem_mos_count:rate5m)
      - record: trunk_direction_site:tandem_call_duration_seconds_sum:rate15m
        expr: sum by (trunk, direction, site) (rate(tandem_call_duration_seconds_sum[15m])) > 0
      - record: trunk_direction_site:tandem_call_duration_seconds_count:rate15m
        expr: sum by (trunk, direction, site) (rate(tandem_call_duration_seconds_count[15m])) > 0
      - record: trunk_direction_site:tandem_call_duration_seconds:avg_15m
        expr: trunk_direction_site:tandem_call_duration_seconds_sum:rate15m / trunk_direction_site:tandem_call_duration_seconds_count:rate15m
      - record: trunk_direction:tandem_call_duration_seconds:avg_15m
        expr: |
          sum without (site) (trunk_direction_site:tandem_call_duration_seconds_sum:rate15m)
            / sum without (site) (trunk_direction_site:tandem_call_duration_seconds_count:rate15m)

  # Baselines for the alerts. Those of trunks are added up from the recorded rates, which are far fewer than the scraped
  # series.
  - name: tandem-trunks-1h
    interval: 4m
    rules:
      - record: trunk_direction_site:tandem_call_attempts:rate1h
        expr: sum_over_time(trunk_direction_site:tandem_call_attempts:rate1m[1h:1m]) / 60
      - record: trunk_direction_site:tandem_call_failures:rate1h
        expr: sum_over_time(trunk_direction_site:tandem_call_failures:rate1m[1h:1m]) / 60
      - record: trunk_direction_site:tandem_calls_answered:rate1h
        expr: sum_over_time(trunk_direction_site:tandem_calls_answered:rate1m[1h:1m]) / 60
      - record: trunk_direction_site:tandem_calls_delivered:rate1h
        expr: sum_over_time(trunk_direction_site:tandem_calls_delivered:rate1m[1h:1m]) / 60
      - record: trunk_direction:tandem_call_attempts:rate1h
        expr: sum by (trunk, direction) (trunk_direction_site:tandem_call_attempts:rate1h)
      - record: trunk_direction:tandem_asr:ratio1h
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1h)
              / trunk_direction:tandem_call_attempts:rate1h,
            1
          )
      - record: trunk_direction:tandem_ner:ratio1h
        expr: |
          clamp_max(
            sum by (trunk, direction) (trunk_direction_site:tandem_calls_delivered:rate1h)
              / trunk_direction:tandem_call_attempts:rate1h,
            1
          )
      - record: trunk_direction:tandem_calls_undelivered:ratio1h
        expr: |
          clamp_max(
            (
              sum by (trunk, direction) (trunk_direction_site:tandem_call_failures:rate1h)
                - sum by (trunk, direction) (trunk_direction_site:tandem_calls_delivered:rate1h)
                + sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1h)
            ) / trunk_direction:tandem_call_attempts:rate1h,
            1
          )
      - record: trunk_direction:tandem_calls_answered_of_finished:ratio1h
        expr: |
          sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1h)
            / (
              sum by (trunk, direction) (trunk_direction_site:tandem_calls_answered:rate1h)
                + sum by (trunk, direction) (trunk_direction_site:tandem_call_failures:rate1h) > 0
            )
      - record: trunk_direction:tandem_post_dial_delay_seconds:p95_1h
        expr: |
          histogram_quantile(0.95, sum without (site) (sum_over_time(trunk_direction_site:tandem_post_dial_delay_seconds_bucket:rate5m[1h:5m])))
      - record: account:tandem_account_charged:increase1d
        expr: max by (account) (increase(tandem_account_charged_total[1d]))

  - name: tandem-channels
    interval: 1m
    rules:
      - record: trunk:tandem_channels_used:sum
        expr: sum by (trunk) (tandem_channels_used > 0)
      # Every node reports the same limit; 0 means unlimited.
      - record: trunk:tandem_channels_limit:max
        expr: max by (trunk) (tandem_channels_limit > 0) and trunk:tandem_channels_used:sum
      # Emergency calls and calls that were taken over may exceed a limit.
      - record: trunk:tandem_channels_used:ratio
        expr: clamp_max(trunk:tandem_channels_used:sum / trunk:tandem_channels_limit:max, 1)
      - record: account:tandem_account_channels_used:ratio
        expr: |
          clamp_max(sum by (account) (tandem_account_channels_used > 0) / max by (account) (tandem_account_channels_limit > 0), 1)

  - name: tandem-nodes-seen
    interval: 10s
    rules:
      # Gateway status per site. A node that has just started reports no status until its first pings complete.
      - record: trunk_gateway_site:tandem_gateway_up:max
        expr: max by (trunk, gateway, site) (tandem_gateway_up)
      # 1 if any other node can reach the node.
      - record: node:tandem_node_up:max
        expr: max by (node) (label_replace(tandem_node_up, "node", "$1", "peer", "(.+)"))
      - record: node:tandem_node_up:min
        expr: min by (node) (label_replace(tandem_node_up, "node", "$1", "peer", "(.+)"))
      # Nodes that neither Prometheus nor any other node can reach.
      - record: node:tandem_down:bool
        expr: up{job="tandem"} == 0 unless on (node) node:tandem_node_up:max == 1
      # Nodes that are running but not scraped. Sums over the cluster are then too low, and must not page.
      - record: node:tandem_unscraped:bool
        expr: up{job="tandem"} == 0 and on (node) node:tandem_node_up:max == 1
      - record: site:tandem_nodes:count
        expr: count by (site) (up{job="tandem"})
