//! Metrics sampled at scrape time and never stored, for objects that come and go, such as trunks and nodes. The
//! recorder keeps every series ever set, so it would report removed objects until the process ends.

use ledger::credit::Money;
use std::collections::BTreeMap;
use std::fmt::Write;

/// The most accounts that get their own balance metrics. Accounts with credit control come first.
pub(crate) const MAX_ACCOUNTS_WITH_BALANCE_METRICS: usize = 10_000;

/// Converts to currency units for a gauge, possibly with rounding.
pub(crate) fn units(money: Money) -> f64 {
    money.0 as f64 / 1_000_000.0
}

/// Name, type, labels and description of each sampled metric.
pub const SAMPLED_METRICS: &[(&str, &str, &str, &str)] = &[
    (
        "tandem_call_attempts_total",
        "counter",
        "trunk direction",
        "Calls received from a trunk (ingress) and routing attempts sent to it (egress)",
    ),
    ("tandem_calls_answered_total", "counter", "trunk direction", "Calls and attempts that were answered"),
    (
        "tandem_call_failures_total",
        "counter",
        "trunk direction sip_code",
        "Unanswered calls and attempts, by SIP status code",
    ),
    (
        "tandem_customer_calls_total",
        "counter",
        "account trunk result",
        "Authenticated calls from a trunk or from an account's SIP users, by result",
    ),
    (
        "tandem_calls_rejected_total",
        "counter",
        "account trunk reason",
        "Calls that the switch itself rejected, by reason",
    ),
    (
        "tandem_media_one_way_total",
        "counter",
        "trunk direction",
        "Answered calls in which this trunk's audio stopped or never started",
    ),
    (
        "tandem_media_silent_total",
        "counter",
        "trunk direction",
        "Answered calls in which both parties' audio stopped or never started",
    ),
    (
        "tandem_takeover_failures_total",
        "counter",
        "trunk direction outcome",
        "Calls that ended because this trunk did not accept the re-INVITE of a takeover",
    ),
    ("tandem_call_duration_seconds", "histogram", "trunk direction", "Time from the answer to the end of a call"),
    (
        "tandem_post_dial_delay_seconds",
        "histogram",
        "trunk",
        "Time from the caller's INVITE to the first ringing, labelled with the egress trunk",
    ),
    ("tandem_mos", "histogram", "trunk direction", "Mean opinion score (MOS) per call leg, estimated with the E-model"),
    ("tandem_channels_used", "gauge", "trunk", "The trunk's channels in use on this node, including calls in setup"),
    (
        "tandem_account_channels_used",
        "gauge",
        "account",
        "Channels in use on this node by an account that has a channel or CPS limit",
    ),
    (
        "tandem_account_channels_limit",
        "gauge",
        "account",
        "The account's cluster-wide limit of concurrent calls; 0 means unlimited",
    ),
    (
        "tandem_account_registrations",
        "gauge",
        "account",
        "The account's registered addresses of record on this node; absent if none",
    ),
    ("tandem_node_drained", "gauge", "", "1 if this node is drained or draining"),
    ("tandem_calls_active", "gauge", "trunk direction", "Active answered calls"),
    (
        "tandem_channels_limit",
        "gauge",
        "trunk",
        "The trunk's cluster-wide limit of concurrent calls; 0 means unlimited",
    ),
    (
        "tandem_gateway_up",
        "gauge",
        "trunk gateway",
        "1 if the gateway responds or is not pinged; absent until its status is known",
    ),
    (
        "tandem_trunk_registered",
        "gauge",
        "trunk",
        "1 if this node is registered with the carrier; one node registers per cluster, and only for trunks with `register`",
    ),
    (
        "tandem_webhook_lag_seconds",
        "gauge",
        "webhook",
        "Age of the webhook's oldest undelivered event; exported by the node that delivers it",
    ),
    (
        "tandem_account_balance",
        "gauge",
        "account",
        "Account balance in the account's currency; exported by the Raft leader",
    ),
    (
        "tandem_account_left",
        "gauge",
        "account",
        "Remaining credit from the balance and credit limit; absent if the account has no such limit",
    ),
    (
        "tandem_account_left_today",
        "gauge",
        "account",
        "Remaining spend today under `daily_spend_limit`; absent if that is not set",
    ),
    (
        "tandem_vendor_balance",
        "gauge",
        "account",
        "Payments to the vendor minus the cost of its calls; negative while we owe",
    ),
    (
        "tandem_vendor_credit_left",
        "gauge",
        "account",
        "Remaining credit under `vendor_credit_limit`; absent if that is not set",
    ),
    (
        "tandem_findings",
        "gauge",
        "level check subject_type subject alert",
        "The findings of `tandem doctor`, from one node. Beyond 200 series, they are counted without a subject",
    ),
    (
        "tandem_routes_demoted",
        "gauge",
        "trunk, reason",
        "Destinations for which the trunk is demoted, as `failing` or for `false_answers`",
    ),
    ("tandem_account_charged_total", "counter", "account", "Total amount charged to the account for calls"),
    (
        "tandem_account_unbilled",
        "gauge",
        "account",
        "Cost so far of the account's active calls on this node; absent if there are none",
    ),
    (
        "tandem_fraud_incidents",
        "gauge",
        "account action",
        "Open fraud incidents in which the action is active; exported by the Raft leader",
    ),
    (
        "tandem_mail_unsent",
        "gauge",
        "status",
        "Mail that is queued, being retried or failed; exported by the Raft leader",
    ),
    ("tandem_schedules_failed", "gauge", "", "Scheduled changes that could not be made; exported by the Raft leader"),
    ("tandem_node_up", "gauge", "peer", "1 if this node can reach the peer node"),
    ("tandem_mesh_detour", "gauge", "peer", "Whether traffic to the peer node goes through a third node"),
    ("tandem_mesh_round_trip_seconds", "gauge", "peer", "Round-trip time to the peer node"),
    (
        "tandem_backup_overdue",
        "gauge",
        "",
        "1 if the scheduled backup of this node, or of a lost one, is late by half an interval, incomplete or damaged",
    ),
    ("tandem_sole_copies", "gauge", "kind", "Stored items of this node that no other running node has"),
    (
        "tandem_storage_warnings",
        "gauge",
        "check",
        "Problems with the time, retention, sinks, recording storage, backups or state files",
    ),
    ("tandem_clock_ahead_seconds", "gauge", "peer", "How far the peer node's clock is ahead of this node's"),
    ("tandem_relay_cpu_seconds_total", "counter", "", "CPU time of the media relay threads"),
    ("tandem_stalled_seconds_total", "counter", "", "Total time in process stalls of 0.1 s or more"),
    ("tandem_stalls_total", "counter", "", "Process stalls of 0.1 s or more"),
    ("tandem_disk_free_bytes", "gauge", "path", "Free space available to the node on the path's disk"),
    ("tandem_store_cache_bytes", "gauge", "", "Memory used by the cache of the node's databases"),
    ("tandem_disk_size_bytes", "gauge", "path", "Size of the path's disk"),
    (
        "tandem_certificate_expiry_timestamp_seconds",
        "gauge",
        "file",
        "Expiry of the first certificate in the file as last loaded, in Unix time",
    ),
];

/// The current value of one series.
#[derive(Clone, Debug, PartialEq)]
pub struct MetricSample {
    name: &'static str,
    suffix: &'static str,
    labels: Vec<(&'static str, String)>,
    value: f64,
}

impl MetricSample {
    /// Creates a sample for the object that its labels identify.
    #[must_use]
    pub fn new(name: &'static str, labels: &[(&'static str, &str)], value: f64) -> Self {
        let labels = labels.iter().map(|(key, text)| (*key, (*text).to_owned())).collect();
        Self { name, suffix: "", labels, value }
    }

    /// Makes the sample part of a histogram: `_bucket`, `_sum` or `_count`.
    pub(crate) fn suffixed(self, suffix: &'static str) -> Self {
        Self { suffix, ..self }
    }
}

/// Appends samples in Prometheus format, grouped by name. The `common` labels are added to all of them.
pub fn render(text: &mut String, common: &[(&'static str, String)], samples: Vec<MetricSample>) {
    let mut by_name: BTreeMap<&str, Vec<MetricSample>> = BTreeMap::new();
    for sample in samples {
        by_name.entry(sample.name).or_default().push(sample);
    }
    for (name, samples) in by_name {
        let known = SAMPLED_METRICS.iter().find(|(known, ..)| *known == name);
        let (_, kind, _, meaning) = known.unwrap_or(&("", "untyped", "", "A metric of a later version"));
        let _ = writeln!(text, "# HELP {name} {meaning}\n# TYPE {name} {kind}");
        for MetricSample { suffix, labels, value, .. } in samples {
            let labels = common.iter().chain(&labels).map(|(key, label)| format!("{key}=\"{}\"", escaped(label)));
            let _ = writeln!(text, "{name}{suffix}{{{}}} {value}", labels.collect::<Vec<_>>().join(","));
        }
        text.push('\n');
    }
}

fn escaped(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_grouped_by_metric_below_their_help_text() {
        let mut text = String::new();
        let up = |peer: &str, value| MetricSample::new("tandem_node_up", &[("peer", peer)], value);
        let free = MetricSample::new("tandem_disk_free_bytes", &[("path", "/odd \"one\"\\")], 5e12);
        render(&mut text, &[("node", "fra-1".to_owned())], vec![up("lon-1", 1.0), free, up("ams-1", 0.0)]);
        let want = "# HELP tandem_disk_free_bytes Free space available to the node on the path's disk\n\
                    # TYPE tandem_disk_free_bytes gauge\n\
                    tandem_disk_free_bytes{node=\"fra-1\",path=\"/odd \\\"one\\\"\\\\\"} 5000000000000\n\n\
                    # HELP tandem_node_up 1 if this node can reach the peer node\n\
                    # TYPE tandem_node_up gauge\n\
                    tandem_node_up{node=\"fra-1\",peer=\"lon-1\"} 1\n\
                    tandem_node_up{node=\"fra-1\",peer=\"ams-1\"} 0\n\n";
        assert_eq!(text, want);
    }
}
