//! Trunk quality statistics: counted as each attempt finishes, and shared with the other nodes.

use super::Trunks;
use super::wire::TrunkMeshMessage;
use ::call::record::CdrOperation;
use ::trunk::translate;
use primitives::clock::Wall;
use routing::CallOrigin;
use routing::quality::{FinishedAttempt, destination};
use schema::Prefix;
use sip::q850;
use std::sync::atomic::{AtomicU64, Ordering};

/// The first inter-node protocol version with [`TrunkMeshMessage::Quality`].
const TRUNK_QUALITY_PROTOCOL: u32 = 5;
/// The interval for sending statistics to other nodes, in milliseconds.
const TRUNK_QUALITY_REPORT_INTERVAL_MS: u64 = 10_000;
/// The most trunk quality counts per inter-node message.
const TRUNK_QUALITY_COUNTS_PER_MESSAGE: usize = 1_000;

/// When trunk quality statistics were last sent to the other nodes.
#[derive(Default)]
pub(super) struct LastQualityReportTime(AtomicU64);

impl LastQualityReportTime {
    /// Whether it is time to send the trunk quality statistics to the other nodes again.
    fn is_due(&self, now: Wall) -> bool {
        let last = self.0.load(Ordering::Relaxed);
        now.0.abs_diff(last) >= TRUNK_QUALITY_REPORT_INTERVAL_MS
            && self.0.compare_exchange(last, now.0, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}

/// Whether a Q.850 cause is due to the callee or the called number rather than the carrier.
pub(super) const fn is_of_callee(q850: u16) -> bool {
    matches!(
        q850,
        q850::UNALLOCATED_NUMBER | q850::NORMAL_CLEARING..=q850::NUMBER_CHANGED | q850::INVALID_NUMBER_FORMAT
    )
}

impl Trunks {
    /// Counts a finished attempt in the trunk quality statistics, if any routing plan routes by quality.
    pub(crate) fn count_attempt_quality(&self, record: &CdrOperation) {
        let CdrOperation::Close(row) = record else { return };
        let view = self.tables.load();
        // An unused answer belongs to an attempt that has a row of its own.
        if row.egress_trunk.is_empty()
            || !view.goes_by_quality()
            || *row.reason == *::call::record::CDR_REASON_ANSWER_NOT_USED
        {
            return;
        }
        let (Ok(prefix), Some(trunk)) = (row.prefix.parse::<Prefix>(), view.trunk(&row.egress_trunk)) else { return };
        let tech_prefix = trunk.egress.as_ref().map_or("", |egress| &*egress.tech_prefix);
        let called = translate::sent(&row.called_out, tech_prefix, &view.notation(CallOrigin::Trunk(trunk)));
        let is_answered = row.answered.is_some();
        let finished = FinishedAttempt {
            is_delivered: is_answered || is_of_callee(row.q850),
            talked_ms: is_answered.then_some(row.duration_ms),
            pdd_ms: row.pdd_ms,
            // A fault on the caller's leg must not count against the route.
            mos: row.extension.audio.as_ref().and_then(|audio| audio.callee).map_or(row.mos, |leg| leg.mos),
        };
        let now = supervise::now().wall;
        self.quality.note(self.cluster.own_node_id(), &row.egress_trunk, destination(prefix, &called), &finished, now);
    }

    /// Sends this node's trunk quality statistics to the other nodes when due. It runs periodically, so the latest
    /// attempts are reported even if no more follow.
    pub(super) fn send_quality_report_if_due(&self) {
        let now = supervise::now().wall;
        if self.last_report.is_due(now) {
            self.report_quality(now);
        }
    }

    fn report_quality(&self, now: Wall) {
        let me = self.cluster.own_node_id();
        let replicated = self.cluster.replicated_state();
        let others = replicated.members().values().filter(|member| member.id != me && !member.witness);
        let others: Vec<u64> =
            others.filter(|member| member.protocol >= TRUNK_QUALITY_PROTOCOL).map(|member| member.id).collect();
        if others.is_empty() {
            return;
        }
        for counts in self.quality.latest(me, now).chunks(TRUNK_QUALITY_COUNTS_PER_MESSAGE) {
            let message = TrunkMeshMessage::Quality { node: me, counts: counts.to_vec() };
            for other in &others {
                message.clone().send_to(&self.cluster, *other);
            }
        }
    }
}
