//! The metrics recorder, with each metric's description and histogram buckets.

use crate::{Error, process};
use control::sample::{self, MetricSample};
use metrics::{describe_counter, describe_gauge, describe_histogram};
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle, PrometheusRecorder};
use std::sync::Arc;

/// Name, labels and meaning of every counter.
pub(crate) const COUNTERS: &[(&str, &str, &str)] = &[
    (
        "tandem_emergency_calls_total",
        "result",
        "Ended emergency calls: `answered`, `cancelled` by the caller, or `failed`",
    ),
    ("tandem_rtp_packets_total", "", "RTP packets relayed"),
    ("tandem_media_kernel_packets_total", "", "RTP packets relayed by the kernel fast path"),
    ("tandem_rtp_lost_packets_total", "", "RTP packets lost, based on sequence numbers"),
    ("tandem_rtp_dropped_total", "reason", "RTP and RTCP packets dropped, by reason"),
    (
        "tandem_sip_messages_total",
        "method code way",
        "SIP messages by method, status code (empty for requests) and direction",
    ),
    ("tandem_sip_rejected_total", "reason", "SIP messages dropped or rejected before call processing, by reason"),
    (
        "tandem_destinations_refused_total",
        "kind",
        "SIP messages, media addresses and stream connections refused because their destination is closed",
    ),
    (
        "tandem_media_restarts_total",
        "",
        "Times that a call was paused and resumed because its RTP did not follow a takeover",
    ),
    ("tandem_takeover_calls_total", "result", "Calls taken over from a failed node, by result"),
    (
        "tandem_calls_abandoned_total",
        "",
        "Calls dropped locally without signalling because another node has or may have taken them over",
    ),
    (
        "tandem_calls_resumed_total",
        "",
        "Calls that went on here after this node was fenced, because no other node had taken them over",
    ),
    ("tandem_checkpoints_late_total", "", "Calls that proceeded before the standby node acknowledged their checkpoint"),
    ("tandem_checkpoint_batches_lost_total", "", "Checkpoint batches that a standby node did not acknowledge"),
    ("tandem_history_failures_total", "", "Failures to load, copy or expire CDRs in the embedded history"),
    (
        "tandem_recording_failures_total",
        "storage",
        "Failures to store or expire recordings: `disk`, `bucket`, or `copy` on another node",
    ),
    ("tandem_recording_lost_seconds_total", "", "Seconds of recorded audio that could not be stored anywhere"),
    (
        "tandem_stream_connections_total",
        "stream result",
        "Connections to the services of streams: opened, failed or lost",
    ),
    (
        "tandem_stream_dropped_total",
        "stream reason",
        "Dropped messages of streams: invalid, overflow, transfer or unsent",
    ),
    ("tandem_cdr_sink_rows_total", "sink", "CDR rows that a sink has accepted"),
    ("tandem_cdr_sink_rejected_total", "sink", "CDR rows that a sink rejected and that were set aside"),
    ("tandem_cdr_sink_failures_total", "sink", "Failed attempts to write a batch to a sink"),
    ("tandem_cdr_written_total", "", "CDR rows written to completed CSV files"),
    ("tandem_cdr_unreplicated_total", "", "CDR rows written to CSV files before they were replicated to another node"),
    ("tandem_cdr_inherited_total", "", "CDR rows taken over from removed nodes"),
    (
        "tandem_cdr_observations_total",
        "result",
        "CDR rows from failures and added files that were compared with the history",
    ),
    ("tandem_events_total", "type", "Events that this node has added to the event log"),
    ("tandem_events_lost_total", "", "Events that could not be stored or expired undelivered; a gap counts as one"),
    (
        "tandem_fraud_unrecorded_total",
        "",
        "Fraud findings that could not be recorded as incidents, so that no action was taken",
    ),
    ("tandem_webhook_attempts_total", "result", "Webhook requests, by result"),
    ("tandem_cdr_failed_total", "", "CDRs that could not be stored"),
    ("tandem_cdr_sync_failed_total", "", "Failed attempts to sync the CDR log to disk"),
    ("tandem_sources_banned_total", "", "Source addresses temporarily banned for password guessing or scanning"),
    ("tandem_users_banned_total", "", "Users temporarily banned after too many wrong passwords"),
    ("tandem_push_calls_total", "result", "Calls to sleeping apps: `woken`, `timeout` or `gateway_failed`"),
    ("tandem_flow_searches_total", "result", "Registrar searches for the party of an unanswered in-dialog request"),
    ("tandem_calls_passed_total", "", "New calls that this node could not accept and forwarded to another node"),
    (
        "tandem_calls_redirected_total",
        "stage",
        "Calls placed on another node than usual because that one reaches their trunks, by stage",
    ),
    ("tandem_sip_carried_total", "", "SIP messages forwarded to the node that handles their call"),
    ("tandem_texts_refused_total", "", "Texts for offline phones that were rejected for lack of room"),
    ("tandem_keys_readable_total", "", "SIP messages containing SRTP keys that were sent without TLS"),
    ("tandem_registrations_unprotected_total", "", "Registrations accepted without a replica on another node"),
    (
        "tandem_credit_attempts_total",
        "money",
        "Attempts under credit control, by whether the node had credit allocated or had to request it",
    ),
    ("tandem_credit_refused_total", "reason", "Credit requests of calls that were denied, by reason"),
    ("tandem_credit_ended_total", "", "Answered calls that were ended because the paying account ran out of credit"),
    ("tandem_credit_unreachable_total", "", "Credit requests that failed because the ledger was unreachable"),
    (
        "tandem_trunk_leader_lost_total",
        "",
        "Times that the coordinator of a trunk's channel and CPS limits was unreachable",
    ),
    ("tandem_mesh_refused_total", "reason", "Rejected connections and requests from other nodes, by reason"),
    ("tandem_uplink_checks_total", "result", "Checks of the uplink after silence from all partners, by result"),
    ("tandem_mesh_forwarded_total", "", "Messages forwarded between two nodes whose direct link is down"),
    ("tandem_relay_refused_total", "", "Calls that could not be allocated media ports"),
    ("tandem_lookups_total", "lookup outcome", "External lookups of calls, by outcome"),
    ("tandem_siprec_sessions_total", "result", "Sessions with external recorders that started or failed, by result"),
    ("tandem_dns_timeouts_total", "", "Gateway DNS lookups that timed out"),
    ("tandem_dns_failures_total", "", "DNS queries that no server answered; cached records are used meanwhile"),
    (
        "tandem_dns_withdrawn_total",
        "",
        "Times that cached DNS records ceased to exist; they are used for one more hour",
    ),
    ("tandem_http_evicted_total", "", "Idle API connections closed to make room for new ones"),
    ("tandem_http_throttled_total", "limit", "API and portal requests rejected because an account exceeded its share"),
    ("tandem_queue_full_total", "queue", "Entries dropped because an internal queue or table was full"),
    ("tandem_ladders_evicted_total", "reason", "SIP traces of ended calls that were evicted, by reason"),
    ("tandem_ladders_saved_total", "result", "SIP traces selected for the disk, by whether they were written or lost"),
    ("tandem_audio_faults_total", "fault", "CDR rows with bad audio, by the location of the fault"),
    ("tandem_hep_packets_total", "result", "SIP messages and RTCP reports for the HEP collector, sent or failed"),
    (
        "tandem_stir_signatures_total",
        "result",
        "Outgoing INVITEs on trunks that sign, by attestation or by why they were not signed",
    ),
    (
        "tandem_stir_verifications_total",
        "result",
        "Incoming calls on trunks that verify STIR/SHAKEN signatures, by result",
    ),
    ("tandem_stir_list_downloads_total", "result", "Downloads of lists of CAs and of revoked certificates, by result"),
    ("tandem_stir_downloads_total", "result", "Downloads of signers' certificates, by result"),
    ("tandem_otlp_spans_total", "result", "Spans of traced calls for the OTLP collector, sent or failed"),
    ("tandem_parcels_refused_total", "", "Messages from other nodes that could not be decoded"),
    ("tandem_actor_restarts_total", "actor", "Actors restarted after a failure"),
];

/// Name, labels and meaning of every gauge.
pub(crate) const GAUGES: &[(&str, &str, &str)] = &[
    (
        "tandem_essential_calls_broken",
        "kind",
        "Essential calls that the tables would refuse: `emergency`, `helpline`, `did` or `destination`",
    ),
    (
        "tandem_accounts_unclosed",
        "",
        "Accounts whose period is due to be closed automatically, but is not; 0 except on the Raft leader",
    ),
    (
        "tandem_stir_list_due_timestamp_seconds",
        "list",
        "When a list must be replaced, in Unix time; 0 before its first download",
    ),
    ("tandem_media_engine_budget_ratio", "", "CPU use of the media engine, as a fraction of its budget"),
    ("tandem_media_engine_sessions", "", "Media sessions on the media engine's threads"),
    ("tandem_relay_free_port_pairs", "", "Free RTP/RTCP port pairs"),
    ("tandem_relay_sessions", "", "Media sessions on the relay"),
    ("tandem_registrations", "", "Registered addresses of record owned by this node"),
    ("tandem_registrations_backed_up", "", "Addresses of record that this node holds as replicas for other nodes"),
    (
        "tandem_registrations_lacking",
        "",
        "Addresses of record whose latest state has not reached the standby node or, after isolation, their owner",
    ),
    ("tandem_overload_level", "", "Share of new calls rejected because of overload"),
    ("tandem_queue_delay_seconds", "", "Longest time that new requests waited for processing in the last half second"),
    ("tandem_calls_unprotected", "", "Calls that are not replicated to another site"),
    ("tandem_checkpoints_kept", "", "Calls of other nodes that are replicated to this node"),
    ("tandem_takeover_waiting", "", "Calls queued for takeover on this node, or postponed until a party is reachable"),
    ("tandem_cdr_storing", "", "1 if CDRs can be stored; while it is 0, the node accepts no new calls"),
    ("tandem_cdr_undecided", "", "Calls whose CDR is held until the cluster agrees on which node writes it"),
    ("tandem_cdr_unreplicated", "", "CDR rows that are not replicated to another node"),
    ("tandem_cdr_unreplicated_seconds", "", "Time for which CDRs have not been replicated to another node"),
    ("tandem_cdr_kept", "", "CDR rows held as replicas for other nodes"),
    ("tandem_cdr_legacies", "", "Removed nodes whose CDRs have not been taken over yet"),
    ("tandem_backup_timestamp_seconds", "", "When this node's last backup was made"),
    ("tandem_history_rows", "", "CDR rows in this node's copy of the history"),
    ("tandem_history_bytes", "", "Size of this node's copy of the CDR history"),
    ("tandem_history_erasures_pending", "", "Erased numbers that are still in this node's history files"),
    ("tandem_history_gaps", "", "Days of which the CDR history has lost rows"),
    ("tandem_history_holder", "", "1 if this node holds the whole CDR history and answers searches"),
    ("tandem_cdr_sink_lag_rows", "sink", "CDR rows that a sink does not have yet"),
    ("tandem_cdr_sink_lag_seconds", "sink", "Time since a sink last had all CDR rows; 0 if none is waiting"),
    (
        "tandem_cdr_sink_unreplicated_rows",
        "sink",
        "CDR rows waiting for a sink that no longer fit in the replica on another node",
    ),
    ("tandem_cdr_pending", "", "CDR rows not yet written to a completed CSV file"),
    ("tandem_event_log_bytes", "", "Size of the events that this node holds"),
    ("tandem_event_streams", "", "Open event streams"),
    ("tandem_ladders_kept", "", "Ended calls whose SIP trace is retained"),
    ("tandem_ladders_kept_bytes", "", "Memory used by the retained SIP traces"),
    ("tandem_table_revision", "", "The configuration revision in use on this node"),
    ("tandem_tables_astray", "", "1 if this node's tables have diverged from those of the cluster or of another node"),
    ("tandem_coordinated_calls", "", "Calls in the queues and conference rooms that this node coordinates"),
    ("tandem_starved", "", "Whether the node has waited so much for a CPU that it leaves its calls to other nodes"),
    (
        "tandem_uplink_lost",
        "",
        "Whether the node is out of service because partners answer other nodes but not this one",
    ),
    ("tandem_raft_term", "", "The term of the Raft group"),
    ("tandem_raft_leader", "", "1 if this node is the Raft leader"),
    ("tandem_raft_log_lag", "", "Committed Raft entries that this node has not applied yet"),
    ("tandem_raft_log_last", "", "Index of the last entry in this node's Raft log"),
    (
        "tandem_raft_waiting_seconds",
        "",
        "Time for which pending Raft entries have not been committed; 0 while the log advances",
    ),
    ("tandem_lease_remaining_seconds", "", "Time until the node's cluster lease expires"),
    ("tandem_lease_requested_seconds", "", "Duration of the lease that the node requests, from its recent delays"),
];

/// Name, labels, meaning and upper bounds of every histogram.
pub(crate) const HISTOGRAMS: &[(&str, &str, &str, &[f64])] = &[
    (
        "tandem_takeover_seconds",
        "",
        "Time from a node failure until one of its calls was taken over",
        &[0.1, 0.25, 0.5, 1.0, 1.5, 2.0, 3.0, 5.0, 10.0, 30.0],
    ),
    (
        "tandem_media_gap_seconds",
        "",
        "Audio gap per call leg caused by a takeover",
        &[0.02, 0.05, 0.1, 0.2, 0.3, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 5.0, 10.0],
    ),
    (
        "tandem_lookup_seconds",
        "lookup",
        "Time until a lookup server answered or the query failed",
        &[0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0],
    ),
    (
        "tandem_checkpoint_lag_seconds",
        "",
        "Time until the standby node acknowledged a checkpoint",
        &[0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0],
    ),
    (
        "tandem_checkpoint_wait_seconds",
        "",
        "Time until the standby node acknowledged a checkpoint that was blocking a SIP message",
        &[0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0],
    ),
];

/// The buckets for unlisted histograms, suited to short durations in seconds.
const DEFAULT_BUCKETS: &[f64] = &[0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 10.0, 60.0];

/// The metrics recorder, which renders the Prometheus text.
#[derive(Clone)]
pub struct MetricsRecorder {
    handle: PrometheusHandle,
    common: Arc<[(&'static str, String)]>,
}

impl std::fmt::Debug for MetricsRecorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Recorder")
    }
}

impl MetricsRecorder {
    /// Installs the process's recorder. `node` and `site` become labels of every metric. Call it before creating any
    /// metric handle, because earlier handles record nothing.
    ///
    /// # Errors
    /// Fails if the process already has a recorder.
    pub fn install(node: &str, site: &str) -> Result<Self, Error> {
        let recorder = build(node, site)?;
        let handle = recorder.handle();
        metrics::set_global_recorder(recorder).map_err(|error| Error::Recorder(error.to_string()))?;
        describe();
        begin();
        Ok(Self::of(handle, node, site))
    }

    /// Creates a recorder without installing it, for measuring the cost of metrics. Nothing is counted, and
    /// [`MetricsRecorder::render`] returns only values sampled at scrape time.
    ///
    /// # Errors
    /// Returns a subset of the errors of [`MetricsRecorder::install`].
    pub fn aside(node: &str, site: &str) -> Result<Self, Error> {
        Ok(Self::of(build(node, site)?.handle(), node, site))
    }

    fn of(handle: PrometheusHandle, node: &str, site: &str) -> Self {
        Self { handle, common: Arc::new([("node", node.to_owned()), ("site", site.to_owned())]) }
    }

    /// Renders the Prometheus text: recorded metrics, current samples and process metrics.
    #[must_use]
    pub fn render(&self, samples: Vec<MetricSample>) -> String {
        let mut text = self.handle.render();
        sample::render(&mut text, &self.common, samples);
        process::render(&mut text);
        text
    }

    /// Aggregates pending samples. Must run every few seconds, or they accumulate between scrapes.
    pub fn upkeep(&self) {
        self.handle.run_upkeep();
    }
}

fn build(node: &str, site: &str) -> Result<PrometheusRecorder, Error> {
    let failed = |error: metrics_exporter_prometheus::BuildError| Error::Recorder(error.to_string());
    let mut builder = PrometheusBuilder::new().add_global_label("node", node).add_global_label("site", site);
    builder = builder.set_buckets(DEFAULT_BUCKETS).map_err(failed)?;
    for (name, .., bounds) in HISTOGRAMS {
        builder = builder.set_buckets_for_metric(Matcher::Full((*name).to_owned()), bounds).map_err(failed)?;
    }
    Ok(builder.build_recorder())
}

/// Initialises series to 0 at startup, because Prometheus does not see the first increment of a new series as an
/// increase.
fn begin() {
    for name in ZEROED_COUNTERS {
        metrics::counter!(*name).absolute(0);
    }
    metrics::gauge!("tandem_overload_level").set(0.0);
    for (name, label, values) in ZEROED_LABELLED_COUNTERS {
        for value in *values {
            metrics::counter!(*name, *label => *value).absolute(0);
        }
    }
}

/// Unlabelled counters that are initialised to 0 at startup, because a single increment matters.
const ZEROED_COUNTERS: &[&str] = &[
    "tandem_calls_abandoned_total",
    "tandem_calls_resumed_total",
    "tandem_cdr_failed_total",
    "tandem_cdr_sync_failed_total",
    "tandem_cdr_unreplicated_total",
    "tandem_checkpoints_late_total",
    "tandem_dns_failures_total",
    "tandem_dns_timeouts_total",
    "tandem_dns_withdrawn_total",
    "tandem_events_lost_total",
    "tandem_fraud_unrecorded_total",
    "tandem_http_evicted_total",
    "tandem_media_restarts_total",
    "tandem_relay_refused_total",
];

/// Labelled counters that are initialised to 0 at startup like those in [`ZEROED_COUNTERS`], each with its label's name and all
/// its values. Other values for `tandem_actor_restarts_total` are initialised by their supervisors.
const ZEROED_LABELLED_COUNTERS: &[(&str, &str, &[&str])] = &[
    (
        "tandem_queue_full_total",
        "queue",
        &[
            "bans",
            "call",
            "callbacks",
            "calls_elsewhere",
            "checkpoints",
            "checkpoints_kept",
            "connection",
            "event_streams",
            "events",
            "farewells",
            "fraud",
            "hep",
            "log",
            "memory",
            "mesh",
            "mesh_asks",
            "mesh_bulk",
            "mesh_control",
            "mesh_events",
            "otlp",
            "questions",
            "records",
            "records_kept",
            "deliveries",
            "registrations",
            "relay",
            "releases",
            "subscriptions",
            "tables",
            "transactions",
            "udp_send",
            "voicemail",
            "workbook",
            "reports",
            "decks",
            "mail",
            "traces",
        ],
    ),
    ("tandem_actor_restarts_total", "actor", &["call", "link", "registration", "relay_worker", "trunk"]),
    (
        "tandem_takeover_calls_total",
        "result",
        &["kept", "ringing", "ended", "ended_elsewhere", "silent", "refused", "stale", "unreadable", "yielded"],
    ),
    ("tandem_cdr_observations_total", "result", &["added", "corrected", "known", "too_old"]),
    (
        "tandem_sip_rejected_total",
        "reason",
        &["no_descriptors", "overload", "source_rate", "stalled", "too_many_connections", "unknown_source"],
    ),
    ("tandem_credit_attempts_total", "money", &["kept", "asked"]),
    ("tandem_credit_refused_total", "reason", &["empty", "unreachable", "crowded"]),
    ("tandem_audio_faults_total", "fault", &["customer", "carrier", "tandem", "unknown", "unconfirmed"]),
    ("tandem_hep_packets_total", "result", &["sent", "failed"]),
    ("tandem_siprec_sessions_total", "result", &["started", "unreachable", "timeout", "rejected", "media", "ended"]),
    ("tandem_stir_signatures_total", "result", &["A", "B", "C", "div", "no_number", "no_key"]),
    ("tandem_stir_verifications_total", "result", &["passed", "failed", "unsigned"]),
    ("tandem_stir_list_downloads_total", "result", &["accepted", "failed"]),
    ("tandem_stir_downloads_total", "result", &["valid", "invalid", "failed", "too_many"]),
    ("tandem_otlp_spans_total", "result", &["sent", "failed"]),
    ("tandem_ladders_evicted_total", "reason", &["lives", "room", "time"]),
    ("tandem_ladders_saved_total", "result", &["written", "lost"]),
];

fn describe() {
    for (name, _, meaning) in COUNTERS {
        describe_counter!(*name, *meaning);
    }
    for (name, _, meaning) in GAUGES {
        describe_gauge!(*name, *meaning);
    }
    for (name, _, meaning, _) in HISTOGRAMS {
        describe_histogram!(*name, *meaning);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histograms_are_buckets_with_their_own_bounds_and_the_labels_of_the_node() {
        let recorder = build("fra-1", "fra").unwrap();
        metrics::with_local_recorder(&recorder, || {
            describe();
            metrics::histogram!("tandem_takeover_seconds").record(1.25);
            metrics::counter!("tandem_queue_full_total", "queue" => "call").increment(2);
        });
        let text = recorder.handle().render();
        let lines: Vec<&str> = text.lines().collect();
        let counted = "tandem_queue_full_total{node=\"fra-1\",site=\"fra\",queue=\"call\"} 2";
        assert!(lines.contains(&counted), "{text}");
        assert!(lines.contains(&"# TYPE tandem_takeover_seconds histogram"), "{text}");
        assert!(lines.contains(&"tandem_takeover_seconds_bucket{node=\"fra-1\",site=\"fra\",le=\"1\"} 0"), "{text}");
        assert!(lines.contains(&"tandem_takeover_seconds_bucket{node=\"fra-1\",site=\"fra\",le=\"1.5\"} 1"), "{text}");
        assert!(lines.iter().any(|line| line.starts_with("# HELP tandem_takeover_seconds ")), "{text}");
    }

    #[test]
    fn bounds_rise_and_names_follow_the_rules() {
        for (name, _, meaning, bounds) in HISTOGRAMS {
            assert!(bounds.is_sorted(), "{name}");
            assert!(!meaning.is_empty());
        }
        assert!(COUNTERS.iter().all(|(name, ..)| name.ends_with("_total")));
        assert!(GAUGES.iter().all(|(name, ..)| !name.ends_with("_total")));
    }
}
