//! Which SIP peers this node and the others can reach. The state is shared by dispatch, takeover and the uplink
//! monitor.

use ::call::{Call, CallId, LocalListeners};
use ::trunk::reachability::{NodeReachabilityReport, NodeReachabilityReports};
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use sip::Flow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// How long a node's reachability report stays valid.
const REACHABILITY_REPORT_TTL: Duration = Duration::from_secs(6);
/// How many SIP messages are examined between two samples. With only one, a gateway's responses could hide the peer
/// whose answer shows that the uplink works.
const SIP_MESSAGES_PER_UPLINK_SAMPLE: usize = 8;

/// The reachability reports of all nodes, and this node's recent SIP activity.
#[derive(Default)]
pub(crate) struct ReachabilityState {
    /// The SIP messages since the last sample, up to about [`SIP_MESSAGES_PER_UPLINK_SAMPLE`].
    received_message_count: AtomicUsize,
    /// A response or an ACK has arrived, so SIP passes in both directions.
    is_answered: AtomicBool,
    /// The flows of those whose senders may be probed with OPTIONS.
    senders: Mutex<Vec<Flow>>,
    reports: ArcSwap<NodeReachabilityReports>,
    /// When each node's reachability report arrived. This lock also orders the writers of `reports`.
    report_times: Mutex<BTreeMap<NodeId, Instant>>,
    /// Calls taken over here although another node owns their shard.
    guest_calls: Mutex<FxHashSet<CallId>>,
    /// Signalled when this node's reachability report should be sent at once.
    pub(crate) changed: Notify,
    /// This node has lost its SIP or is recovering from that, but still receives media.
    pub(crate) has_only_media: AtomicBool,
    /// An operator has drained this node, so the return of its uplink must not end the drain.
    pub(crate) is_kept_drained: AtomicBool,
}

impl ReachabilityState {
    /// Records that a SIP message arrived, as evidence that SIP peers can reach this node. After the first few,
    /// further ones cost two atomic loads until the next [`Self::take_received_sip`].
    pub(crate) fn note_received_sip_message(&self, bytes: &[u8], classify: impl FnOnce() -> UplinkEvidence) {
        if !self.is_answered.load(Ordering::Relaxed) && (bytes.starts_with(b"SIP/2.0 ") || bytes.starts_with(b"ACK ")) {
            self.is_answered.store(true, Ordering::Relaxed);
        }
        if self.received_message_count.load(Ordering::Relaxed) >= SIP_MESSAGES_PER_UPLINK_SAMPLE {
            return;
        }
        match classify() {
            UplinkEvidence::Irrelevant => return,
            UplinkEvidence::Unknown => {}
            UplinkEvidence::Partner(flow) => self.senders.lock().push(flow),
        }
        self.received_message_count.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether a SIP message has arrived since this method last ran, and the flows of some senders.
    pub(crate) fn take_received_sip(&self) -> (bool, Vec<Flow>) {
        let senders = std::mem::take(&mut *self.senders.lock());
        (self.received_message_count.swap(0, Ordering::Relaxed) > 0, senders)
    }

    /// Whether a response or an ACK has arrived since this method last ran.
    pub(crate) fn take_response_seen(&self) -> bool {
        self.is_answered.swap(false, Ordering::Relaxed)
    }

    /// The current reachability reports of all nodes, including this node's.
    pub(crate) fn reports(&self) -> Guard<Arc<NodeReachabilityReports>> {
        self.reports.load()
    }

    /// Whether a node's reachability report satisfies a predicate; `false` if it has no report.
    pub(crate) fn report_matches(&self, node: NodeId, what: impl FnOnce(&NodeReachabilityReport) -> bool) -> bool {
        self.reports.load().0.get(&node).is_some_and(|report| what(report))
    }

    /// Whether a node reports that no SIP peer reaches its sockets.
    pub(crate) fn is_unreachable(&self, node: NodeId) -> bool {
        self.report_matches(node, |report| report.is_unreachable)
    }

    /// Whether a drain would silence a call that has audio here, because a party could get its re-INVITE only through
    /// this node's SIP ports.
    pub(crate) fn would_drain_lose_call_audio(&self, call: &Call, locals: &LocalListeners) -> bool {
        self.has_only_media.load(Ordering::Relaxed)
            && call.parties_to_reach_on_takeover(locals).iter().any(|it| it.is_tied && it.flow.edge == 0)
    }

    /// If `node` has lost its uplink, the time since when it may have missed a BYE.
    pub(crate) fn uplink_lost_since(&self, node: NodeId) -> Option<Instant> {
        let received = self.report_times.lock();
        let quiet_ms = self.reports.load().0.get(&node).filter(|report| report.is_lost)?.quiet_ms;
        Some(Instant::from_micros(received.get(&node)?.as_micros().saturating_sub(u64::from(quiet_ms) * 1000)))
    }

    /// Stores a node's reachability report and drops the expired reports.
    pub(crate) fn store_report(&self, now: Instant, node: NodeId, report: Arc<NodeReachabilityReport>) {
        let mut received = self.report_times.lock();
        received.insert(node, now);
        received.retain(|_, at| now.since(*at) < REACHABILITY_REPORT_TTL);
        let mut reports = NodeReachabilityReports::clone(&self.reports.load());
        reports.0.insert(node, report);
        reports.0.retain(|node, _| received.contains_key(node));
        self.reports.store(Arc::new(reports));
    }

    /// Records a call that this node took over in place of its shard's owner (a guest call).
    pub(crate) fn add_foreign_shard_call(&self, call: CallId) {
        let mut guests = self.guest_calls.lock();
        if guests.insert(call) && guests.len() == 1 {
            self.changed.notify_one();
        }
    }

    /// Forgets the ended calls among those that this node took over in place of their shard's owner, and returns
    /// whether any remain.
    pub(crate) fn prune_and_check_foreign_shard_calls(&self, is_here: impl Fn(CallId) -> bool) -> bool {
        let mut guests = self.guest_calls.lock();
        guests.retain(|call| is_here(*call));
        !guests.is_empty()
    }

    /// The nodes that carry calls of shards that they do not own.
    pub(crate) fn nodes_with_foreign_shard_calls(&self) -> Vec<NodeId> {
        self.reports.load().0.iter().filter(|(_, report)| report.has_guests).map(|(node, _)| *node).collect()
    }
}

/// What an incoming SIP message proves about the uplink, this node's connectivity to its SIP peers.
pub(crate) enum UplinkEvidence {
    /// The message does not prove that SIP peers reach this node: it is an OPTIONS from outside any trunk, which is
    /// usually a health check from within the site.
    Irrelevant,
    /// The message proves that SIP peers reach this node, but its sender is not a probe target.
    Unknown,
    /// The message proves that SIP peers reach this node, and this flow is a good probe target if traffic stops.
    Partner(Flow),
}
