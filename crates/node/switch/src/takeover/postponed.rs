//! Postpones the takeover of a call until this node reaches its parties behind NAT.
//!
//! A fenced node may only be partitioned, and still relay the call. Moving one leg would then silence it. A postponed
//! call is only a checkpoint that holds channels and ports: it sends nothing in its dialogs and has no CDR row here. So if
//! its node returns with the call, dropping the checkpoint lets that node resume it and bill its true duration.
//!
//! The call may end there meanwhile. So parties that are found are first asked whether they still have it. A call
//! that is linked to others also waits for their parties ([`super::conversations`]).
//!
//! No timeout can tell a partition from a dead site, so none shortens the call. Past its duration limit it is over
//! in either case, and its parties get a BYE. Its CDR still waits, because only its node knows how long it lasted.

use super::TIMEOUT;
use super::census::{self, SAMPLE};
use super::claim::{Restored, count_channels};
use super::conversations::{Conversations, ENOUGH, Verdict};
use super::probes::{self, Found};
use super::reclaim::{self, StoredTeardown};
use super::records::others;
use crate::calls::Calls;
use crate::calls::message::CallMessage;
use crate::calls::slot::CallSlot;
use crate::cluster::Wire as _;
use crate::replication::store::Entry;
use crate::replication::wire::{Census, Known, LinkedCall, Message, NodeIncarnation, POSTPONES};
use ::call::record::ENDED_ELSEWHERE;
use ::call::{Call, CallId, Input, TiedParty};
use bytes::Bytes;
use mesh::Kind;
use parking_lot::Mutex;
use placement::Liveness;
use primitives::clock::{Instant, Now};
use sip::Flow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The most postponed calls: as many as a node carries.
const MAX_CALLS: usize = 200_000;
/// How long parties are searched for, and channels and ports are held. After that, a call only waits for its node.
const ABSENCE: Duration = Duration::from_secs(90);
/// How long calls still wait once their node is known to be down. Its kernel may forward their audio meanwhile.
const GRACE: Duration = Duration::from_secs(5);
/// How often a call is replicated again, so that its standby does not take it for ended.
const RENEWAL: Duration = Duration::from_secs(10);
/// How often the fenced node's membership is checked.
const LOOK: Duration = Duration::from_millis(100);
/// How often its SIP address is probed.
const PROBE: Duration = Duration::from_secs(1);
/// The interval between the first probes for two parties or calls.
const STAGGER: Duration = Duration::from_micros(250);
/// How often the other nodes are asked about linked calls. It adds to the silence of those that could move at once.
const LINK_POLL: Duration = Duration::from_millis(50);
/// How long a call waits for a linked one that no node reports.
const LINK_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long, a linked call moves without asking its parties first, like one that was never postponed.
const FRESH: Duration = Duration::from_secs(1);
/// The most calls listed in one query.
const PAGE: usize = 1_024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A party is missing, possibly that of a linked call.
    Searching,
    /// The parties are being asked whether they still have the call.
    Asking,
    /// One may have it, and would now reject the former node's CSeq. The takeover waits only for this node's lease.
    Due,
    /// All have left. Only the former node knows when, so the CDR waits for it.
    Ended,
}

struct Waiting {
    stage: Stage,
    /// The node that may still have the call.
    former: NodeIncarnation,
    entry: Entry,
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
    /// When its parties get a BYE; `None` if they need none any more.
    limit: Option<Instant>,
}

impl Waiting {
    fn linked(&self, call: CallId) -> Option<LinkedCall> {
        let reachable = if self.stage == Stage::Ended { 0 } else { self.parties.saturating_sub(self.missing) };
        (!self.links.is_empty()).then(|| LinkedCall {
            call,
            links: self.links.clone(),
            reachable,
            missing: self.missing,
        })
    }
}

#[derive(Default)]
struct State {
    calls: BTreeMap<CallId, Waiting>,
    /// For each fenced node, the calls of each missing party by [`census::hash`]. A PBX has many on one flow.
    searches: BTreeMap<NodeIncarnation, BTreeMap<u64, Vec<CallId>>>,
    /// The parties that have failed over. This outlasts a search, because other nodes may still be judging.
    failed_over: BTreeMap<NodeIncarnation, BTreeSet<u64>>,
}

/// The postponed takeovers. A call is queued for takeover under this lock, so look for it here first.
#[derive(Default)]
pub(crate) struct Postponed(Mutex<State>);

impl Postponed {
    pub(super) fn has(&self, id: CallId) -> bool {
        self.0.lock().calls.contains_key(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.lock().calls.len()
    }

    /// The number of a trunk's channels that postponed calls hold.
    pub(super) fn holds(&self, trunk: &str) -> usize {
        self.0.lock().calls.values().map(|call| call.slot.holds(trunk)).sum()
    }

    /// A call's part in its conversation, if it is postponed and linked to others.
    pub(super) fn linked(&self, id: CallId) -> Option<LinkedCall> {
        self.0.lock().calls.get(&id)?.linked(id)
    }

    /// What this node knows about the parties of each fenced node.
    pub(super) fn censuses(&self) -> Vec<Census> {
        let State { searches, failed_over, .. } = &*self.0.lock();
        let census = |former: &NodeIncarnation| Census {
            former: *former,
            missing: searches.get(former).into_iter().flat_map(BTreeMap::keys).take(SAMPLE).copied().collect(),
            failed_over: failed_over.get(former).into_iter().flatten().take(SAMPLE).copied().collect(),
        };
        searches.keys().chain(failed_over.keys().filter(|former| !searches.contains_key(former))).map(census).collect()
    }

    /// Postpones a call of the node `former` if this node may be unable to reach a party. Returns whether it did.
    pub(super) fn insert(&self, here: &Arc<Calls>, former: NodeIncarnation, call: &Call, entry: &Entry) -> bool {
        let (id, now, may_wait) = (call.id(), supervise::now().mono, may_postpone(here, former, call));
        let (tied, links, parties) = (missing_parties(here, former, call), call.links(), call.party_count());
        let mut state = self.0.lock();
        if state.calls.contains_key(&id) {
            return true;
        }
        if !may_wait || tied.is_empty() && (links.is_empty() || parties >= ENOUGH) {
            return false;
        }
        if state.calls.len() >= MAX_CALLS {
            metrics::counter!("tandem_queue_full_total", "queue" => "checkpoints_kept").increment(1);
            return false;
        }
        let (slot, missing) = (Arc::new(CallSlot::new(None)), tied.len() as u32);
        count_channels(here, &slot, call);
        here.effects.media.extend_reservation(id, ABSENCE);
        here.replication.renew(here, id, &slot, entry, entry.alive);
        let (entry, limit) = (entry.clone(), call.duration_limit().map(|limit| limit + GRACE));
        let (stage, found) = (Stage::Searching, Vec::new());
        let has_peer = !call.party_flows(&here.contexts.locals).is_empty();
        let [since, renewed, links_seen] = [now; 3];
        let waiting = Waiting {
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
            limit,
        };
        state.calls.insert(id, waiting);
        let search = state.searches.entry(former).or_insert_with(|| {
            supervise::spawn(watch(Arc::clone(here), former));
            BTreeMap::new()
        });
        for party in tied {
            let delay = STAGGER * u32::try_from(search.len()).unwrap_or(u32::MAX);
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
        let may_move = |call: &Waiting| call.stage != Stage::Ended && supervise::now().mono.since(call.since) < ABSENCE;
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

    fn select(&self, former: NodeIncarnation, is_wanted: impl Fn(&Waiting) -> bool) -> Vec<CallId> {
        let state = self.0.lock();
        state.calls.iter().filter(|(_, call)| call.former == former && is_wanted(call)).map(|(id, _)| *id).collect()
    }

    fn take_over_all(&self, here: &Arc<Calls>, former: NodeIncarnation, is_due: impl Fn(&Waiting) -> bool) {
        for id in self.select(former, is_due) {
            self.0.lock().take_over(here, id, None, 0);
        }
    }

    /// Sends BYE to the parties of the calls that have passed their duration limit, so that no carrier goes on charging.
    fn hang_up_expired(&self, here: &Arc<Calls>, former: NodeIncarnation) {
        let now = supervise::now();
        let expire = |call: &mut Waiting| {
            call.limit.take_if(|limit| call.former == former && *limit <= now.mono).map(|_| call.entry.clone())
        };
        let expired: Vec<Entry> = self.0.lock().calls.values_mut().filter_map(expire).collect();
        for entry in expired {
            let mut call = restore(here, &entry, now);
            // This copy only writes the messages. Its other effects are dropped with it.
            here.contexts.with(|cx| {
                call.take_over(cx, now, now.mono.since(entry.alive));
                call.give_up(cx, now);
            });
            reclaim::send(here, std::iter::from_fn(|| call.poll_effect()).filter_map(StoredTeardown::of).collect());
        }
    }

    /// Renews replicas and releases channels when due. Returns whether any call of `former` still waits.
    fn maintain(&self, here: &Arc<Calls>, former: NodeIncarnation) -> bool {
        let (mut state, now, mut has_calls) = (self.0.lock(), supervise::now().mono, false);
        for (id, call) in state.calls.iter_mut().filter(|(_, call)| call.former == former) {
            has_calls = true;
            if now.since(call.since) >= ABSENCE {
                call.slot.take_channels().iter().for_each(|trunk| here.effects.trunks.release(trunk));
            } else if now.since(call.renewed) >= RENEWAL && here.cluster.holds_lease(now) {
                call.renewed = now;
                here.replication.renew(here, *id, &call.slot, &call.entry, call.entry.alive);
            }
        }
        if !has_calls {
            state.searches.remove(&former);
        }
        has_calls
    }
}

impl State {
    fn remove(&mut self, here: &Arc<Calls>, id: CallId) {
        let Some(call) = self.calls.remove(&id) else { return };
        here.replication.release(here, id, &call.slot);
        here.effects.give_back(&call.slot);
        here.effects.media.end_reservation(id);
    }

    /// Queues a call for takeover, with the `request` that has caused that, and returns whether it did. The former node
    /// is known to have carried it for `duration_ms`.
    fn take_over(&mut self, here: &Arc<Calls>, id: CallId, request: Option<CallMessage>, duration_ms: u64) -> bool {
        let now = supervise::now();
        let is_stale = |call: &Waiting| call.slot.is_of_former_incarnation(here.cluster.incarnation());
        if !here.cluster.holds_lease(now.mono) || self.calls.get(&id).is_some_and(is_stale) {
            return false;
        }
        let Some(Waiting { former, mut entry, slot, since, .. }) = self.calls.remove(&id) else { return false };
        let mut call = restore(here, &entry, now);
        call.mark_postponed(since);
        if let Some(answered) = call.answered_at() {
            entry.alive = entry.alive.max(now.mono.min(answered + Duration::from_millis(duration_ms)));
        }
        // A call that continued after so long a silence would be billed for it.
        let hang_up = || CallMessage::Input(Box::new(Input::Hangup { reason: ENDED_ELSEWHERE }));
        let first = request.or_else(|| (now.mono.since(entry.alive.max(since)) > ABSENCE).then(hang_up));
        here.takeover.claims.enqueue(here, former, Restored { call, slot, first }, &entry, false);
        true
    }
}

fn restore(here: &Calls, entry: &Entry, now: Now) -> Box<Call> {
    let restored = here.contexts.restore(&entry.state(), now.mono.since(entry.written), now);
    Box::new(restored.expect("the checkpoint was readable when the call was postponed"))
}

fn may_postpone(here: &Calls, former: NodeIncarnation, call: &Call) -> bool {
    let (cluster, replicated) = (&here.cluster, here.cluster.replicated());
    let may_relay = call.is_answered() && former.node != cluster.me() && !cluster.reach.is_unreachable(former.node);
    // An older node would not see that the call is postponed here, and pass on another replica of it.
    may_relay && former.is_over(&replicated) && others(here, &replicated).all(|it| it.protocol >= POSTPONES)
}

/// The parties of a call that this node cannot reach yet.
fn missing_parties(here: &Calls, former: NodeIncarnation, call: &Call) -> Vec<TiedParty> {
    let (cluster, mut parties) = (&here.cluster, call.tied_parties(&here.contexts.locals));
    parties.retain(|party| [0, former.node].contains(&party.flow.edge) || cluster.usable_flow(party.flow).is_none());
    parties
}

/// Searches for a party after `delay`, and checks the calls that wait only for it.
async fn find(here: Arc<Calls>, former: NodeIncarnation, party: TiedParty, delay: Duration) {
    let (postponed, began) = (&here.takeover.postponed, supervise::now().mono);
    let waited = || supervise::now().mono.since(began);
    let is_wanted = || waited() < ABSENCE && postponed.0.lock().searches.contains_key(&former);
    tokio::time::sleep(delay).await;
    let found = if is_wanted() { probes::search(&here, former.node, &party, is_wanted).await } else { None };
    let mut state = postponed.0.lock();
    let (Some((found, flow)), Some(search)) = (found, state.searches.get_mut(&former)) else { return };
    let hash = census::hash(party.flow);
    let calls = search.remove(&hash).unwrap_or_default();
    if found == Found::FailedOver {
        state.failed_over.entry(former).or_default().insert(hash);
    }
    for (index, id) in (0_u32..).zip(calls) {
        let Some(call) = state.calls.get_mut(&id) else { continue };
        call.missing = call.missing.saturating_sub(1);
        call.found.push((party.flow, flow));
        if call.missing == 0 && call.links.is_empty() && call.stage == Stage::Searching {
            call.stage = Stage::Asking;
            supervise::spawn(take_over_unless_ended(Arc::clone(&here), id, STAGGER * index));
        }
    }
}

/// Asks a call's parties after `delay`. Taking over an ended call would bill it only until its node was last heard.
async fn take_over_unless_ended(here: Arc<Calls>, id: CallId, delay: Duration) {
    tokio::time::sleep(delay).await;
    let postponed = &here.takeover.postponed;
    let waiting = postponed.0.lock().calls.get(&id).map(|call| (call.entry.clone(), call.found.clone()));
    let Some((entry, found)) = waiting else { return };
    let ask = async {
        let now = supervise::now();
        let mut call = restore(&here, &entry, now);
        here.cluster.holds_lease(now.mono) && probes::has_ended(&here, &mut call, &found).await
    };
    let has_ended = supervise::catch_panic("takeover", ask).await == Some(true);
    let mut state = postponed.0.lock();
    let Some(call) = state.calls.get_mut(&id) else { return };
    if has_ended {
        (call.stage, call.limit) = (Stage::Ended, None);
        here.effects.media.end_reservation(id);
        call.slot.take_channels().iter().for_each(|trunk| here.effects.trunks.release(trunk));
        tracing::info!(call = %id, "takeover: a call has ended on a fenced node; its CDR waits for that node");
    } else {
        call.stage = Stage::Due;
        state.take_over(&here, id, None, 0);
    }
}

/// What the probes have shown of a fenced node.
#[derive(Default)]
struct Evidence {
    probed: Option<Instant>,
    down_since: Option<Instant>,
}

/// Follows a fenced node for as long as any of its calls is postponed.
async fn watch(here: Arc<Calls>, former: NodeIncarnation) {
    let mut evidence = Evidence::default();
    let watch_node = async {
        while here.takeover.postponed.maintain(&here, former) {
            supervise::catch_panic("takeover", look(&here, former, &mut evidence)).await;
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::select! {
        biased;
        () = watch_node => {}
        () = watch_links(&here, former) => {}
    }
    tokio::time::sleep(ABSENCE).await;
    here.takeover.postponed.0.lock().failed_over.remove(&former);
}

async fn look(here: &Arc<Calls>, former: NodeIncarnation, evidence: &mut Evidence) {
    let (postponed, replicated, now) = (&here.takeover.postponed, here.cluster.replicated(), supervise::now().mono);
    let Some(member) = replicated.member(former.node) else { return postponed.take_over_all(here, former, |_| true) };
    if member.liveness != Liveness::Fenced {
        return ask_returned(here, former).await;
    }
    postponed.hang_up_expired(here, former);
    // After a long partition, only the fenced node knows how long its calls have lasted.
    let is_recent = |call: &Waiting| now.since(call.since) < ABSENCE;
    let is_down = evidence.down_since.is_some_and(|since| now.since(since) >= GRACE);
    let is_due = |call: &Waiting| call.stage == Stage::Due || (is_down && call.stage == Stage::Searching);
    postponed.take_over_all(here, former, |call| is_recent(call) && is_due(call));
    if evidence.probed.is_none_or(|at| now.since(at) >= PROBE) && !postponed.select(former, is_recent).is_empty() {
        let seems_down = match here.effects.probes.is_running(member).await {
            Some(is_running) => !is_running,
            None => census::is_deserted(here, former).await,
        };
        let down_since = evidence.down_since.or(Some(now)).filter(|_| seems_down);
        *evidence = Evidence { probed: Some(now), down_since };
    }
}

/// Never returns. It is separate from [`look`], which waits for probes.
async fn watch_links(here: &Arc<Calls>, former: NodeIncarnation) {
    let mut conversations = Conversations::default();
    loop {
        supervise::catch_panic("takeover", follow_links(here, former, &mut conversations)).await;
        tokio::time::sleep(LINK_POLL).await;
    }
}

/// Moves the linked calls whose conversations no longer wait.
async fn follow_links(here: &Arc<Calls>, former: NodeIncarnation, conversations: &mut Conversations) {
    let (postponed, now) = (&here.takeover.postponed, supervise::now().mono);
    let waits =
        |call: &Waiting| call.stage == Stage::Searching && !call.links.is_empty() && now.since(call.since) < ABSENCE;
    let own = Vec::from_iter(postponed.select(former, waits).into_iter().filter_map(|id| postponed.linked(id)));
    if own.is_empty() {
        return;
    }
    conversations.refresh(here, &own).await;
    // A node that has returned resumes its calls one by one, which would look like a takeover.
    if here.cluster.replicated().member(former.node).is_none_or(|member| member.liveness != Liveness::Fenced) {
        return;
    }
    for (index, linked) in (0_u32..).zip(&own) {
        let (verdict, mut state) = (conversations.verdict(linked), postponed.0.lock());
        let Some(call) = state.calls.get_mut(&linked.call).filter(|call| waits(call)) else { continue };
        match verdict {
            Verdict::Wait => call.links_seen = now,
            Verdict::Unknown if now.since(call.links_seen) < LINK_TIMEOUT => {}
            // A service cannot be asked, so its call follows that of the peer.
            Verdict::Lead if now.since(call.since) >= FRESH && !call.has_peer => call.links_seen = now,
            Verdict::Lead if now.since(call.since) >= FRESH => {
                call.stage = Stage::Asking;
                supervise::spawn(take_over_unless_ended(Arc::clone(here), linked.call, STAGGER * index));
            }
            Verdict::Lead | Verdict::Follow | Verdict::Unknown => {
                state.take_over(here, linked.call, None, 0);
            }
        }
    }
}

/// Leaves to a node that has returned the calls that it still has, and takes over those that it lost in a restart.
async fn ask_returned(here: &Arc<Calls>, former: NodeIncarnation) {
    let postponed = &here.takeover.postponed;
    for calls in postponed.select(former, |_| true).chunks(PAGE) {
        let question = Message::Ask { incarnation: NodeIncarnation::of(&here.cluster), calls: calls.to_vec() };
        let answer = here.cluster.ask(former.node, Kind::Checkpoint, question, TIMEOUT).await;
        let Some(known) = answer.as_deref().and_then(Known::decode) else { return };
        for (index, id) in calls.iter().enumerate() {
            let mut state = postponed.0.lock();
            match state.calls.get(id).map(|call| call.stage) {
                None | Some(Stage::Asking) => {}
                Some(Stage::Searching | Stage::Ended) if known.present.contains(id) => state.remove(here, *id),
                Some(_) => {
                    state.take_over(here, *id, None, known.durations_ms.get(index).copied().unwrap_or(0));
                }
            }
        }
    }
}
