//! Postpones the takeover of a call until this node reaches all its parties, or its node is known to be down.
//!
//! A fenced node may only be partitioned, and still relay the call. Moving one leg would then silence it. A postponed
//! call is only a checkpoint that holds channels and ports: it sends nothing in its dialogs and has no CDR row here. So
//! if its node returns with the call, dropping the checkpoint lets that node resume it and bill its true duration.
//!
//! The call may end there meanwhile. So parties that are found are first asked whether they still have it. A call
//! that is linked to others also waits for their parties ([`super::conversations`]).
//!
//! No timeout can tell a partition from a dead site, so none shortens the call. Past its duration limit it is over
//! in either case, and its parties get a BYE. Its CDR still waits, because only its node knows how long it lasted.

mod former_node;

use super::census::{self, MAX_FAILOVER_SAMPLE_PARTIES};
use super::claim::MAX_UNANSWERED_TAKEOVER_AGE;
use super::claim::{RestoredCall, count_channels};
use super::conversations::MIN_TAKEOVER_REACHABLE_PARTIES;
use super::probes::{self, PartyReachability};
use super::reclaim::{self};
use super::records::others;
use crate::calls::Calls;
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::replication::store::ReplicaEntry;
use crate::replication::wire::{
    LinkedPostponedCall, NodeIncarnation, POSTPONED_TAKEOVER_PROTOCOL, PartyFailoverSample,
};
use ::call::LiveCallSummary;
use ::call::record::CDR_REASON_ENDED_ELSEWHERE;
use ::call::{Call, CallId, Input, PartyToReachOnTakeover};
use bytes::Bytes;
use parking_lot::Mutex;
use placement::Liveness;
use placement::NodeId;
use primitives::clock::{Instant, Now};
use sip::Flow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most postponed calls: as many as a node carries.
const MAX_POSTPONED_TAKEOVERS: usize = 200_000;
/// How long parties are searched for, and channels and ports are held. After that, a call only waits for its node.
const TAKEOVER_PARTY_SEARCH_TIMEOUT: Duration = Duration::from_secs(90);
/// How long calls still wait once their node is known to be down. Its kernel may forward their audio meanwhile.
const NODE_DOWN_TAKEOVER_GRACE: Duration = Duration::from_secs(5);
/// How often a call is replicated again, so that its standby does not take it for ended.
const POSTPONED_REPLICA_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// How often the fenced node's membership is checked.
const FENCED_MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between the first probes for two parties or calls.
const PARTY_PROBE_STAGGER: Duration = Duration::from_micros(250);
/// Up to this time after a failure, the parties are not asked first. A dead site's calls are taken over sooner.
const TAKEOVER_WITHOUT_ASKING_WINDOW: Duration = Duration::from_secs(3);
/// How long an unanswered call waits for a party behind NAT.
const UNANSWERED_NAT_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(32);

#[derive(Clone, Copy, PartialEq, Eq)]
enum PostponedTakeoverStage {
    /// A party is missing, possibly that of a linked call.
    Searching,
    /// The parties are being asked whether they still have the call.
    Asking,
    /// One may have it, and would now reject the former node's CSeq. The takeover waits only for this node's lease.
    Due,
    /// All have left. Only the former node knows when, so the CDR waits for it.
    Ended,
    /// The call was unanswered, and its former node has gone on with it or may have.
    Outdated,
}

struct PostponedTakeoverCall {
    stage: PostponedTakeoverStage,
    /// The node that may still have the call.
    former: NodeIncarnation,
    entry: ReplicaEntry,
    slot: Arc<CallSlot>,
    since: Instant,
    renewed: Instant,
    /// The other calls of its conversation, and when all of them were last reported.
    links: Vec<CallId>,
    links_seen: Instant,
    /// The number of its own parties.
    parties: u32,
    /// The number of those that have not been found.
    missing: u32,
    /// The former and the new flow of those that have.
    found: Vec<(Flow, Flow)>,
    /// A party is a SIP peer, rather than a service such as voicemail.
    has_peer: bool,
    is_ringing: bool,
    /// The caller had no dialog, so a callee that has answered since cannot be found.
    lacks_dialog: bool,
    /// A party may be reachable only through the former node.
    has_tied_party: bool,
    /// When its parties get a BYE; `None` if they need none.
    limit: Option<Instant>,
}

impl PostponedTakeoverCall {
    /// Goes on with a call whose parties have all been found.
    fn ask_if_complete(&mut self, here: &Arc<Calls>, id: CallId, delay: Duration) {
        if self.missing == 0 && self.links.is_empty() && self.stage == PostponedTakeoverStage::Searching {
            self.stage = PostponedTakeoverStage::Asking;
            supervise::spawn(take_over_unless_ended(Arc::clone(here), id, delay));
        }
    }

    /// Leaves the call to its former node, and frees what a takeover would have needed.
    fn stand_down(&mut self, here: &Calls, id: CallId, stage: PostponedTakeoverStage) {
        (self.stage, self.limit) = (stage, None);
        here.effects.media.end_reservation(id);
        self.slot.take_channels().iter().for_each(|trunk| here.effects.trunks.release(trunk));
    }

    /// The age up to which an unanswered call is routed again. A phone needs longer to fail over to another site.
    const fn setup_timeout(&self) -> Duration {
        if self.has_tied_party { UNANSWERED_NAT_TAKEOVER_TIMEOUT } else { MAX_UNANSWERED_TAKEOVER_AGE }
    }

    fn linked(&self, call: CallId) -> Option<LinkedPostponedCall> {
        let reachable =
            if self.stage == PostponedTakeoverStage::Ended { 0 } else { self.parties.saturating_sub(self.missing) };
        (!self.links.is_empty()).then(|| LinkedPostponedCall {
            call,
            links: self.links.clone(),
            reachable,
            missing: self.missing,
        })
    }
}

#[derive(Default)]
struct PostponedTakeoverTable {
    calls: BTreeMap<CallId, PostponedTakeoverCall>,
    /// For each fenced node, the calls of each missing party by [`census::hash`]. A PBX has many on one flow.
    searches: BTreeMap<NodeIncarnation, BTreeMap<u64, Vec<CallId>>>,
    /// The parties that have failed over. This outlasts a search, because other nodes may still be judging.
    failed_over: BTreeMap<NodeIncarnation, BTreeSet<u64>>,
}

/// The postponed takeovers. A call is queued for takeover under this lock, so look for it here first.
#[derive(Default)]
pub(crate) struct PostponedTakeovers(Mutex<PostponedTakeoverTable>);

impl PostponedTakeovers {
    pub(super) fn has(&self, id: CallId) -> bool {
        self.0.lock().calls.contains_key(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().calls.len()
    }

    pub(super) fn waits_for(&self, node: NodeId) -> bool {
        self.0.lock().searches.keys().any(|former| former.node == node)
    }

    /// The calls that may still be up.
    pub(crate) fn undecided(&self) -> Vec<CallId> {
        self.0
            .lock()
            .calls
            .iter()
            .filter(|(_, call)| call.stage != PostponedTakeoverStage::Ended)
            .map(|(id, _)| *id)
            .collect()
    }

    /// The last known state of a call.
    pub(crate) fn summary(&self, here: &Calls, id: CallId) -> Option<LiveCallSummary> {
        let (entry, now) = (self.0.lock().calls.get(&id)?.entry.clone(), supervise::now());
        Some(LiveCallSummary { state: "undecided", ..restore(here, &entry, now).summary(now) })
    }

    /// Ends a call for the parties that this node reaches. Returns whether it was postponed.
    pub(crate) fn hang_up(&self, here: &Arc<Calls>, id: CallId) -> bool {
        self.0.lock().end(here, id)
    }

    /// The number of a trunk's channels that postponed calls hold.
    pub(super) fn holds(&self, trunk: &str) -> usize {
        self.0.lock().calls.values().map(|call| call.slot.holds(trunk)).sum()
    }

    /// A call's part in its conversation, if it is postponed and linked to others.
    pub(super) fn linked(&self, id: CallId) -> Option<LinkedPostponedCall> {
        self.0.lock().calls.get(&id)?.linked(id)
    }

    /// What this node knows about the parties of each fenced node.
    pub(super) fn censuses(&self) -> Vec<PartyFailoverSample> {
        let PostponedTakeoverTable { searches, failed_over, .. } = &*self.0.lock();
        let census = |former: &NodeIncarnation| PartyFailoverSample {
            former: *former,
            missing: searches
                .get(former)
                .into_iter()
                .flat_map(BTreeMap::keys)
                .take(MAX_FAILOVER_SAMPLE_PARTIES)
                .copied()
                .collect(),
            failed_over: failed_over
                .get(former)
                .into_iter()
                .flatten()
                .take(MAX_FAILOVER_SAMPLE_PARTIES)
                .copied()
                .collect(),
        };
        searches.keys().chain(failed_over.keys().filter(|former| !searches.contains_key(former))).map(census).collect()
    }

    /// Postpones a call of the node `former` if this node may be unable to reach a party. Returns whether it did.
    pub(super) fn insert(&self, here: &Arc<Calls>, former: NodeIncarnation, call: &Call, entry: &ReplicaEntry) -> bool {
        let (id, now, is_ringing) = (call.id(), supervise::now().mono, !call.is_answered());
        let (is_down, is_stale) =
            (is_down(here, former), is_ringing && now.since(entry.alive) > MAX_UNANSWERED_TAKEOVER_AGE);
        let (mut awaited, links, parties) = (missing_parties(here, former, call), call.links(), call.party_count());
        // Those behind NAT are awaited even then, because the node's kernel may still forward their audio.
        awaited.retain(|party| !is_down || party.is_tied && !is_ringing);
        let is_due = if is_ringing {
            is_down
        } else {
            awaited.is_empty() && (links.is_empty() || parties >= MIN_TAKEOVER_REACHABLE_PARTIES)
        };
        let may_wait = may_postpone(here, former);
        let mut state = self.0.lock();
        if state.calls.contains_key(&id) {
            return true;
        }
        if !may_wait || is_due {
            return false;
        }
        if state.calls.len() >= MAX_POSTPONED_TAKEOVERS {
            metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints_kept").increment(1);
            return false;
        }
        let (slot, missing) = (Arc::new(super::claim::slot_for(here, call)), awaited.len() as u32);
        if is_stale {
            awaited.clear();
        } else {
            count_channels(here, &slot, call);
            here.effects.media.extend_reservation(id, TAKEOVER_PARTY_SEARCH_TIMEOUT);
        }
        let (entry, limit) =
            (entry.waiting_for(Some(former)), call.duration_limit().map(|limit| limit + NODE_DOWN_TAKEOVER_GRACE));
        here.replication.renew(here, id, &*slot, &entry, entry.alive);
        let (stage, found) =
            (if is_stale { PostponedTakeoverStage::Outdated } else { PostponedTakeoverStage::Searching }, Vec::new());
        let has_tied_party = awaited.iter().any(|party| party.is_tied);
        let has_peer = !call.party_flows(&here.contexts.locals).is_empty();
        let [since, renewed, links_seen] = [now; 3];
        let waiting = PostponedTakeoverCall {
            stage,
            former,
            entry,
            slot,
            since,
            renewed,
            links,
            links_seen,
            parties,
            missing,
            found,
            has_peer,
            is_ringing,
            lacks_dialog: !call.caller_has_dialog(),
            has_tied_party,
            limit,
        };
        state.calls.entry(id).or_insert(waiting).ask_if_complete(here, id, Duration::ZERO);
        let search = state.searches.entry(former).or_insert_with(|| {
            supervise::spawn(former_node::watch(Arc::clone(here), former));
            BTreeMap::new()
        });
        for party in awaited {
            let delay = PARTY_PROBE_STAGGER * u32::try_from(search.len()).unwrap_or(u32::MAX);
            let calls = search.entry(census::hash(party.flow)).or_default();
            if calls.is_empty() {
                supervise::spawn(find(Arc::clone(here), former, party, delay));
            }
            calls.push(id);
        }
        true
    }

    /// Takes a call over because a party has sent this request to another site. Returns whether it did.
    pub(crate) fn on_request(&self, here: &Arc<Calls>, id: CallId, bytes: &[u8], flow: Flow) -> bool {
        let mut state = self.0.lock();
        let request = || CallMessage::Sip { bytes: Bytes::copy_from_slice(bytes), flow };
        // Later, only the fenced node knows whether the time since was silent or must be billed.
        let may_move = |call: &PostponedTakeoverCall| {
            !call.is_ringing
                && call.stage != PostponedTakeoverStage::Ended
                && supervise::now().mono.since(call.since) < TAKEOVER_PARTY_SEARCH_TIMEOUT
        };
        state.calls.get(&id).is_some_and(may_move) && state.take_over(here, id, Some(request()), 0)
    }

    /// Leaves a call and its CDR to its former node.
    pub(super) fn remove(&self, here: &Arc<Calls>, id: CallId) {
        self.0.lock().remove(here, id);
    }

    /// Drops all calls after this node was fenced. Their standbys continue the wait.
    pub(crate) fn clear(&self, here: &Arc<Calls>) {
        let calls = std::mem::take(&mut self.0.lock().calls);
        for (id, call) in calls {
            here.effects.give_back(&call.slot);
            here.effects.media.end_reservation(id);
        }
    }

    fn select(&self, former: NodeIncarnation, is_wanted: impl Fn(&PostponedTakeoverCall) -> bool) -> Vec<CallId> {
        let state = self.0.lock();
        state.calls.iter().filter(|(_, call)| call.former == former && is_wanted(call)).map(|(id, _)| *id).collect()
    }

    fn take_over_all(
        &self,
        here: &Arc<Calls>,
        former: NodeIncarnation,
        is_due: impl Fn(&PostponedTakeoverCall) -> bool,
    ) {
        for id in self.select(former, is_due) {
            self.0.lock().take_over(here, id, None, 0);
        }
    }

    /// Ends the calls that have passed their duration limit, so that no carrier goes on charging.
    fn hang_up_expired(&self, here: &Arc<Calls>, former: NodeIncarnation) {
        let now = supervise::now().mono;
        for id in self.select(former, |call| call.limit.is_some_and(|limit| limit <= now)) {
            self.hang_up(here, id);
        }
    }

    /// Renews replicas and releases channels when due. Returns whether any call of `former` still waits.
    fn maintain(&self, here: &Arc<Calls>, former: NodeIncarnation) -> bool {
        let (mut state, now, mut has_calls) = (self.0.lock(), supervise::now().mono, false);
        for (id, call) in state.calls.iter_mut().filter(|(_, call)| call.former == former) {
            has_calls = true;
            if call.is_ringing
                && matches!(call.stage, PostponedTakeoverStage::Searching | PostponedTakeoverStage::Due)
                && now.since(call.entry.alive) > call.setup_timeout()
            {
                call.stand_down(here, *id, PostponedTakeoverStage::Outdated);
            }
            if now.since(call.since) >= TAKEOVER_PARTY_SEARCH_TIMEOUT {
                call.slot.take_channels().iter().for_each(|trunk| here.effects.trunks.release(trunk));
            } else if now.since(call.renewed) >= POSTPONED_REPLICA_REFRESH_INTERVAL && here.cluster.holds_lease(now) {
                call.renewed = now;
                here.replication.renew(here, *id, &*call.slot, &call.entry, call.entry.alive);
            }
        }
        if !has_calls {
            state.searches.remove(&former);
        }
        has_calls
    }
}

impl PostponedTakeoverTable {
    fn remove(&mut self, here: &Arc<Calls>, id: CallId) {
        let Some(call) = self.calls.remove(&id) else { return };
        here.replication.release(here, id, &*call.slot);
        here.effects.give_back(&call.slot);
        here.effects.media.end_reservation(id);
    }

    fn end(&mut self, here: &Arc<Calls>, id: CallId) -> bool {
        let Some(call) = self.calls.get(&id) else { return false };
        reclaim::end_unseen(here, *restore(here, &call.entry, supervise::now()), call.entry.alive);
        self.remove(here, id);
        true
    }

    /// Queues a call for takeover, with the `request` that has caused that, and returns whether it did. The former node
    /// is known to have carried it for `duration_ms`.
    fn take_over(&mut self, here: &Arc<Calls>, id: CallId, request: Option<CallMessage>, duration_ms: u64) -> bool {
        let now = supervise::now();
        let is_stale = |call: &PostponedTakeoverCall| call.slot.is_of_former_incarnation(here.cluster.incarnation());
        if !here.cluster.holds_lease(now.mono) || self.calls.get(&id).is_some_and(is_stale) {
            return false;
        }
        if self.calls.get(&id).is_some_and(|call| {
            call.is_ringing
                && (call.stage == PostponedTakeoverStage::Outdated
                    || now.mono.since(call.entry.alive) > call.setup_timeout())
        }) {
            // Only the former node can tell whether it has connected the call.
            return self.calls[&id].stage != PostponedTakeoverStage::Due && self.end(here, id);
        }
        let Some(PostponedTakeoverCall {
            stage,
            former,
            mut entry,
            slot,
            since,
            is_ringing,
            has_tied_party,
            links,
            ..
        }) = self.calls.remove(&id)
        else {
            return false;
        };
        let (mut call, may_be_served) =
            (restore(here, &entry, now), stage == PostponedTakeoverStage::Due && !is_down(here, former));
        if has_tied_party || !links.is_empty() || is_ringing && may_be_served {
            call.mark_postponed(since);
        }
        if may_be_served && !is_ringing && links.is_empty() {
            slot.replica(|replica| replica.tentative_since = Some(now.mono));
        }
        if let Some(answered) = call.answered_at() {
            entry.alive = entry.alive.max(now.mono.min(answered + Duration::from_millis(duration_ms)));
        }
        // A call that continued after so long a silence would be billed for it.
        let hang_up = || CallMessage::Input(Box::new(Input::Hangup { reason: CDR_REASON_ENDED_ELSEWHERE }));
        let first = request.or_else(|| {
            (stage != PostponedTakeoverStage::Due
                && now.mono.since(entry.alive.max(since)) > TAKEOVER_PARTY_SEARCH_TIMEOUT)
                .then(hang_up)
        });
        here.takeover.claims.enqueue(here, former, RestoredCall { call, slot, first, since }, &entry, is_ringing);
        true
    }
}

fn restore(here: &Calls, entry: &ReplicaEntry, now: Now) -> Box<Call> {
    let restored = here.contexts.restore(&entry.state(), now.mono.since(entry.written), now);
    Box::new(restored.expect("the checkpoint was readable when the call was postponed"))
}

/// Whether a node's SIP port is closed, or an operator has removed it.
fn is_down(here: &Calls, former: NodeIncarnation) -> bool {
    here.takeover.health.is_running(former.node) == Some(false)
        || here.cluster.replicated().member(former.node).is_none()
}

fn is_fenced(here: &Calls, former: NodeIncarnation) -> bool {
    here.cluster.replicated().member(former.node).is_some_and(|it| it.liveness == Liveness::Fenced)
}

fn may_postpone(here: &Calls, former: NodeIncarnation) -> bool {
    let (cluster, replicated) = (&here.cluster, here.cluster.replicated());
    let may_relay = former.node != cluster.me() && !cluster.reach.is_unreachable(former.node);
    // An older node would not see that the call is postponed here, and pass on another replica of it.
    may_relay
        && former.is_over(&replicated)
        && others(here, &replicated).all(|it| it.protocol >= POSTPONED_TAKEOVER_PROTOCOL)
}

/// The parties of a call that this node cannot reach yet.
fn missing_parties(here: &Calls, former: NodeIncarnation, call: &Call) -> Vec<PartyToReachOnTakeover> {
    let (cluster, mut parties) = (&here.cluster, call.remote_parties(&here.contexts.locals));
    parties.retain(|party| [0, former.node].contains(&party.flow.edge) || cluster.usable_flow(party.flow).is_none());
    parties
}

/// Searches for a party after `delay`, and checks the calls that wait only for it.
async fn find(here: Arc<Calls>, former: NodeIncarnation, party: PartyToReachOnTakeover, delay: Duration) {
    let (postponed, began) = (&here.takeover.postponed, supervise::now().mono);
    let waited = || supervise::now().mono.since(began);
    let is_wanted = || waited() < TAKEOVER_PARTY_SEARCH_TIMEOUT && postponed.0.lock().searches.contains_key(&former);
    tokio::time::sleep(delay).await;
    // A node that has returned is asked instead.
    while is_wanted() && !is_fenced(&here, former) {
        tokio::time::sleep(FENCED_MEMBERSHIP_POLL_INTERVAL).await;
    }
    let hash = census::hash(party.flow);
    let is_waiting = || {
        let state = postponed.0.lock();
        let calls = state.searches.get(&former).and_then(|search| search.get(&hash));
        calls.into_iter().flatten().any(|id| state.calls.contains_key(id))
    };
    let found =
        if is_wanted() { probes::search(&here, former.node, &party, is_wanted, is_waiting).await } else { None };
    let mut state = postponed.0.lock();
    let (Some((found, flow)), Some(search)) = (found, state.searches.get_mut(&former)) else { return };
    let calls = search.remove(&hash).unwrap_or_default();
    if found == PartyReachability::FailedOver {
        state.failed_over.entry(former).or_default().insert(hash);
    }
    for (index, id) in (0_u32..).zip(calls) {
        let Some(call) = state.calls.get_mut(&id) else { continue };
        call.missing = call.missing.saturating_sub(1);
        call.found.push((party.flow, flow));
        call.ask_if_complete(&here, id, PARTY_PROBE_STAGGER * index);
    }
}

/// Asks a call's parties after `delay`, unless nothing can have happened yet. Taking over an ended call would bill it
/// only until its node was last heard.
async fn take_over_unless_ended(here: Arc<Calls>, id: CallId, delay: Duration) {
    let (postponed, now) = (&here.takeover.postponed, supervise::now());
    let needs_asking = |call: &&PostponedTakeoverCall| {
        call.is_ringing || call.has_tied_party || now.mono.since(call.entry.alive) >= TAKEOVER_WITHOUT_ASKING_WINDOW
    };
    let waiting = postponed
        .0
        .lock()
        .calls
        .get(&id)
        .filter(needs_asking)
        .map(|call| (call.former, call.entry.clone(), call.found.clone()));
    let ask = async {
        let (former, entry, found) = waiting?;
        let mut call = restore(&here, &entry, now);
        if !call.is_answered() {
            let is_running = here.takeover.health.is_running(former.node) == Some(true);
            // Its node may still dial or refuse it, and a caller without a dialog cannot be asked about that.
            let is_undialled = call.was_waiting_to_dial() && !call.caller_has_dialog();
            return (is_running || is_undialled || probes::has_progressed(&here, &call, &found).await)
                .then_some(PostponedTakeoverStage::Outdated);
        }
        tokio::time::sleep(delay).await;
        (here.cluster.holds_lease(supervise::now().mono) && probes::has_ended(&here, &mut call, &found).await)
            .then_some(PostponedTakeoverStage::Ended)
    };
    let outcome = supervise::catch_panic("takeover", ask).await.flatten();
    let mut state = postponed.0.lock();
    let Some(call) = state.calls.get_mut(&id) else { return };
    if let Some(stage) = outcome {
        call.stand_down(&here, id, stage);
        if stage == PostponedTakeoverStage::Ended {
            tracing::info!(call = %id, "takeover: a call has ended on a fenced node; its CDR waits for that node");
        }
    } else {
        call.stage = PostponedTakeoverStage::Due;
        state.take_over(&here, id, None, 0);
    }
}
