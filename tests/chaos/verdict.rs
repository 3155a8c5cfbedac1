//! The peers' measurements and the nodes' CDRs, as a row of the result table.

use std::collections::BTreeMap;

use crate::faults::{Fault, FaultImpact};
use crate::partners::LoadSize;
use load::Report;
use tests::cluster::Member;
use tests::process::report;
use tests::{Cdr, Cluster, timing};

/// The pauses that are allowed, at the median and at p99, in milliseconds.
const AUDIO_GAP_LIMITS_MS: (u64, u64) = (1_500, 3_000);
/// New calls may fail for so long, in milliseconds.
const MAX_OUTAGE_MS: u64 = 3_000;
/// The longest stall of the load generator with which a run's times count.
const MAX_GENERATOR_STALL_MS: u64 = 100;
/// Of the calls that rang, so many in a hundred get their answer.
const MIN_RESCUED_PERCENT: u64 = 95;

/// See the module.
pub(crate) struct Verdict {
    name: &'static str,
    met: FaultImpact,
    heard: Report,
    /// The final CDRs by the caller's Call-ID. A call that got a 503 has one from each node that it tried.
    callers: BTreeMap<String, Vec<Cdr>>,
    /// Final records by call, as text.
    finals: BTreeMap<String, Vec<String>>,
    answered: usize,
    /// Final records of calls that were refused, as text.
    refused: Vec<String>,
}

impl Verdict {
    pub(crate) fn of(name: &'static str, met: FaultImpact, heard: Report) -> Self {
        let (callers, finals, answered, refused) = Default::default();
        Self { name, met, heard, callers, finals, answered, refused }
    }

    /// Reads the records of all nodes.
    pub(crate) fn count(&mut self, cluster: &Cluster<'_>) {
        (self.callers, self.finals, self.answered, self.refused) = Default::default();
        for row in cluster.members().iter().flat_map(|member| member.cdrs()).filter(|row| row.last) {
            self.answered += usize::from(row.is_answered());
            if row.sip_code.is_some_and(|code| code >= 500) {
                let (call, code, why) = (&row.call_id, row.sip_code.unwrap_or(0), &row.reason);
                self.refused.push(format!("{call} {code} `{why}` {} to {}", row.started, row.ended));
            }
            self.finals.entry(row.call_id.clone()).or_default().push(format!("{row:?}"));
            self.callers.entry(row.ingress_call_id.clone()).or_default().push(row);
        }
    }

    /// The calls that must have a CDR: all except those that reached no node.
    fn expected(&self) -> u64 {
        let unheard = self.heard.failures.get("no response to INVITE").copied().unwrap_or(0);
        self.heard.offered - unheard
    }

    /// Unanswered calls that lost both replicas, so that no node knows them. One that had not rung yet shows only as a
    /// CANCEL without a response.
    fn unknown(&self) -> u64 {
        let cancelled = self.heard.failures.get("no response to CANCEL").copied().unwrap_or(0);
        let unanswered = self.heard.failed - self.heard.failed_answered;
        if self.met.at_risk > 0 { unanswered.min(self.heard.failed_ringing + cancelled) } else { 0 }
    }

    pub(crate) fn has_all_records(&self) -> bool {
        self.lost() <= self.unknown() && self.answered as u64 >= self.heard.answered + self.heard.dismissed
    }

    fn doubled(&self) -> usize {
        self.finals.values().filter(|rows| rows.len() > 1).count()
    }

    /// The records of calls that have more than one.
    fn twins(&self) -> String {
        let twins = self.finals.values().filter(|rows| rows.len() > 1).flatten();
        twins.map(|row| format!("{row}\n")).collect()
    }

    /// Every call that failed, has no final CDR or disagrees with its CDRs, with the messages that its party received.
    fn suspects(&self) -> String {
        let mut lines = Vec::new();
        for (call_id, log) in &self.heard.calls {
            let rows = self.callers.get(call_id).map(Vec::as_slice).unwrap_or_default();
            let answered = rows.iter().filter(|row| row.is_answered()).count();
            let mut problems = log.problems.clone();
            if log.is_caller && rows.is_empty() {
                problems.push("no final CDR".to_owned());
            }
            if answered != log.answers {
                problems.push(format!("{} answers, but {answered} answered CDRs", log.answers));
            }
            if !problems.is_empty() {
                let party = if log.is_caller { "caller" } else { "callee" };
                lines.push(format!("{party} {call_id}: {}\n", problems.join("; ")));
                lines.extend(log.received.iter().map(|message| format!("    {message}\n")));
                lines.extend(rows.iter().map(|row| format!("    {row:?}\n")));
            }
        }
        lines.concat()
    }

    fn lost(&self) -> u64 {
        self.expected().saturating_sub(self.callers.len() as u64)
    }

    /// The calls of a killed node whose callee answered afterwards. Callers cannot tell: a call that was answered just
    /// before the kill also gets its 200 from another node.
    fn answered_after_takeover(&self) -> usize {
        let moved = self.callers.values().flatten().filter(|row| row.takeovers > Some(0));
        moved.filter(|row| row.answered.parse().ok() > self.met.killed_at).count()
    }

    /// For how long new calls failed.
    fn dark_ms(&self) -> u64 {
        self.heard.failed_between_ms.map_or(0, |(first, last)| last - first)
    }

    pub(crate) fn print(&self) {
        let heard = &self.heard;
        let gap = heard.audio.as_ref().map(|audio| audio.moved_gap_ms).unwrap_or_default();
        let setups = heard.failed - heard.failed_answered - heard.failed_ringing;
        report(&format!(
            "{:<27} {} calls offered, {} answered; the node carried {}; {} callers and {} callees moved, {} answered elsewhere",
            self.name, heard.offered, heard.answered, self.met.carried, heard.moved, heard.callee.moved, heard.rescued
        ));
        report(&format!(
            "{:<27} lost: {} established, {} ringing, {setups} setups (within {} ms); pause p50 {} ms, p99 {} ms, at most {} ms",
            "",
            heard.failed_answered,
            heard.failed_ringing,
            self.dark_ms(),
            gap.p50,
            gap.p99,
            gap.max
        ));
        let verdict = if self.has_valid_times() { "" } else { "; DISCARD the times of this run, which measure it" };
        report(&format!("{:<27} the generator's own longest stall: {} ms{verdict}", "", self.generator_stall_ms()));
        report(&format!(
            "{:<27} {} requests of a former owner; {} went to another entrance; records: {} lost, {} doubled",
            "",
            heard.stale,
            heard.failed_over,
            self.lost(),
            self.doubled()
        ));
    }

    fn generator_stall_ms(&self) -> u64 {
        self.heard.audio.as_ref().map_or(0, |audio| audio.own_pause_ms)
    }

    /// Whether the gaps are the cluster's. A generator that stalls misses audio, and answers re-INVITEs late.
    fn has_valid_times(&self) -> bool {
        self.generator_stall_ms() <= MAX_GENERATOR_STALL_MS
    }

    /// Checks the guarantees.
    #[track_caller]
    pub(crate) fn hold(&self, size: LoadSize, fault: Fault, cluster: &Cluster<'_>) {
        let heard = &self.heard;
        let why = || {
            let (failures, callees, refused) = (&heard.failures, &heard.callee.failures, self.refused.join("\n"));
            let calls = self.suspects() + &self.twins();
            format!("{}: {failures:?}, {callees:?}\n{heard}\n{refused}\n{calls}{}", self.name, cluster.logs())
        };
        let at_risk = self.met.at_risk;
        assert!(heard.answered > 0 && heard.still_open <= at_risk, "{}", why());
        assert!(heard.failed_answered <= at_risk, "an established call was lost: {}", why());
        assert_eq!(heard.stale, 0, "a former owner was heard: {}", why());
        assert!(self.lost() <= self.unknown() && self.doubled() == 0, "records: {}", why());
        // A call that was placed at two entrances is two calls to the switch, and may be answered twice.
        let answers = heard.answered + heard.dismissed;
        assert_eq!(self.answered as u64, answers, "answered calls in the records: {}", why());
        let bad = heard.audio.as_ref().map_or(0, |audio| audio.bad_samples);
        assert_eq!(bad, 0, "somebody heard something else than was said: {}", why());
        match fault {
            Fault::KillSuccessor | Fault::Storm => {}
            Fault::Cut | Fault::Rolling | Fault::Upgrade | Fault::Ending => assert_eq!(heard.failed, 0, "{}", why()),
            Fault::KillFollower | Fault::KillLeader | Fault::KillTwo | Fault::KillBoth | Fault::Pause => {
                let ringing = self.met.carried * size.ring_ms / (size.hold_s * 1_000 + size.ring_ms);
                let allowed = if size.exact { ringing * (100 - MIN_RESCUED_PERCENT) / 100 } else { ringing / 5 + 1 };
                assert!(heard.failed_ringing <= allowed, "{ringing} rang: {}", why());
                assert!(self.met.carried == 0 || heard.moved > 0, "nothing moved: {}", why());
                let led = |member: &Member| member.metric("tandem_takeover_calls_total", "result=\"ringing\"");
                let led: f64 = cluster.members().iter().map(led).sum();
                // The second of two nodes that die takes its count along.
                let known = matches!(fault, Fault::KillFollower | Fault::KillLeader);
                let rerouted = self.answered_after_takeover();
                assert!(!known || led >= rerouted as f64, "{led} of {rerouted} were counted: {}", why());
            }
        }
        if size.exact && self.has_valid_times() {
            timing::target(self.dark_ms() <= MAX_OUTAGE_MS, &format!("new calls failed for {} ms", self.dark_ms()));
            let gap = heard.audio.as_ref().map(|audio| audio.moved_gap_ms).unwrap_or_default();
            let waits = matches!(fault, Fault::KillFollower | Fault::KillTwo);
            timing::target(
                !waits || (gap.p50 <= AUDIO_GAP_LIMITS_MS.0 && gap.p99 <= AUDIO_GAP_LIMITS_MS.1),
                &format!("audio gaps in ms: {gap:?}"),
            );
        }
    }
}
