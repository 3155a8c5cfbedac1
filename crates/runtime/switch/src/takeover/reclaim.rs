//! Decides what becomes of the calls that this node still has after it was fenced.
//!
//! Another node may have taken such a call over, unless its checkpoint never arrived or was too old. So once this node
//! has a lease again, it queries all members. A call that no other node has resumes here. Any other is dropped, and
//! only the BYEs that would end it are kept, to be sent to each party that the new owner does not connect. Until then,
//! a call is restricted as it is without a lease.

use super::TAKEOVER_REQUEST_TIMEOUT;
use crate::calls::Calls;
use crate::calls::message::{CallHandoverStep, CallMessage};
use crate::calls::slot::CallSlot;
use crate::cluster::WireFormat as _;
use crate::counters::check_stored;
use crate::replication::wire::{
    LOCATE_CALLS_PROTOCOL, LocalCallStatus, LocateCallsReply, NodeIncarnation, ReplicationMessage, TakeoverClaimsReply,
};
use ::call::record::CdrOperation;
use ::call::{Call, CallId, Effect};
use bytes::Bytes;
use mesh::MessageKind;
use parking_lot::Mutex;
use placement::{Liveness, Member, NodeId};
use primitives::backoff::Backoff;
use primitives::clock::Instant;
use sip::{Flow, Method};
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The most calls listed in one query to another node.
pub(super) const CALLS_PER_RECLAIM_QUERY: usize = 1_024;
/// The initial pause between query rounds. It doubles up to a maximum.
const MIN_RECLAIM_QUERY_PAUSE: Duration = Duration::from_millis(100);
const MAX_RECLAIM_QUERY_PAUSE: Duration = Duration::from_secs(1);
/// The most calls for which this node stores BYEs after finding that other nodes took them over. It equals the most
/// calls that a node carries.
const MAX_CEDED_CALLS: usize = 200_000;
/// How long this node stores the BYEs of a call that another node took over, in case that node does not reach both
/// parties. No call rings for longer.
const CEDED_CALL_BYE_RETENTION: Duration = Duration::from_secs(300);
/// The intervals for retransmitting a BYE over UDP. Its response goes to the call's new owner, so none is awaited.
const BYE_RETRANSMIT_INTERVALS: [Duration; 3] =
    [Duration::from_millis(500), Duration::from_secs(1), Duration::from_secs(2)];

/// How long a takeover may try to reach a party once the former node is back: three transmissions over UDP.
const TAKEOVER_YIELD_TIMEOUT: Duration = Duration::from_secs(2);

/// A stored BYE, CANCEL or failure response that would end one leg of a call that another node has taken over.
pub(crate) struct StoredTeardown {
    bytes: Bytes,
    to: Flow,
}

impl StoredTeardown {
    /// The message that `effect` sends, if it ends a party's leg.
    pub(crate) fn of(effect: Effect) -> Option<Self> {
        let Effect::Send { bytes, to, outline, .. } = effect else { return None };
        let ends = match outline.code {
            Some(code) => outline.method == Method::Invite && code >= 300,
            None => matches!(outline.method, Method::Bye | Method::Cancel),
        };
        (ends && !to.is_between_calls()).then_some(Self { bytes, to })
    }
}

/// A predicate that selects the cluster members whose response to a query about calls is not required.
type QueryExemptMemberFilter<'a> = &'a (dyn Fn(&Member) -> bool + Sync);

struct CededCall {
    takeovers: u32,
    teardowns: Vec<StoredTeardown>,
    since: Instant,
}

/// What became of a call that another node may have taken over, according to the responses of all cluster members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TakeoverStatus {
    /// Another node has connected the legs whose Call-IDs have these hashes. The call may since have ended there.
    Connected([u64; 2]),
    /// A node has the call, and has not connected both parties yet.
    Unsettled,
    /// A node on an older release has taken the call over and reports no details.
    Taken,
    /// A node took the call over, and it has ended there, possibly without reaching both parties.
    Over,
    /// No node has taken the call over, and none can any more.
    Unclaimed,
    /// A node holds the call's checkpoint, or has not responded.
    Undecided,
}

impl TakeoverStatus {
    /// Combines the members' responses. `answers` has `None` for a member that may have the call and has not responded.
    fn of(answers: &[Option<LocalCallStatus>]) -> Self {
        let any = |holding| answers.contains(&Some(holding));
        let connected = answers
            .iter()
            .find_map(|it| if let Some(LocalCallStatus::Connected(legs)) = it { Some(*legs) } else { None });
        match connected {
            Some(legs) => Self::Connected(legs),
            None if any(LocalCallStatus::Unsettled) => Self::Unsettled,
            None if any(LocalCallStatus::Taken) => Self::Taken,
            None if any(LocalCallStatus::Checkpoint) || answers.contains(&None) => Self::Undecided,
            None if any(LocalCallStatus::Ended) => Self::Over,
            None => Self::Unclaimed,
        }
    }

    /// Whether the status relies on no node having the call. Members are queried in turn, and a call may move from an
    /// unqueried node to a queried one, so a second round must confirm it.
    const fn needs_second_round(self) -> bool {
        matches!(self, Self::Over | Self::Unclaimed)
    }
}

/// The Call-ID hashes of the legs of the calls that this node took over and connected. An entry lasts between
/// [`CEDED_CALL_BYE_RETENTION`] and twice that after the call's last input.
#[derive(Default)]
struct ConnectedTakeoverLegs {
    recent: BTreeMap<CallId, [u64; 2]>,
    older: BTreeMap<CallId, [u64; 2]>,
    rotated: Option<Instant>,
}

impl ConnectedTakeoverLegs {
    fn get(&self, call: CallId) -> Option<[u64; 2]> {
        self.recent.get(&call).or_else(|| self.older.get(&call)).copied()
    }

    fn expire(&mut self, now: Instant) {
        if self.rotated.is_none_or(|rotated| now.since(rotated) >= CEDED_CALL_BYE_RETENTION) {
            self.older = std::mem::take(&mut self.recent);
            self.rotated = Some(now);
        }
    }
}

/// Determines what became of the calls that this node still has after it was fenced (excluded from the cluster), and
/// resumes or drops them.
#[derive(Default)]
pub(crate) struct FencedCallReclaimer {
    /// This node's incarnation (membership period) at the last check.
    incarnation: AtomicU64,
    is_due: AtomicBool,
    is_running: AtomicBool,
    /// The members that were already fenced (excluded from the cluster) when this node last held its lease and had no
    /// undecided calls. They cannot have taken its calls over.
    down: Mutex<Vec<NodeIncarnation>>,
    given_up: Mutex<BTreeMap<CallId, CededCall>>,
    connected: Mutex<ConnectedTakeoverLegs>,
}

impl FencedCallReclaimer {
    /// Signals that a call from before this node was fenced has been found, so its owner must be determined.
    pub(crate) fn wake(&self) {
        self.is_due.store(true, Ordering::Release);
    }

    /// Stores the messages that would end a call that this node drops.
    pub(crate) fn keep(&self, call: CallId, takeovers: u32, teardowns: Vec<StoredTeardown>) {
        let mut given_up = self.given_up.lock();
        if given_up.len() >= MAX_CEDED_CALLS {
            metrics::counter!("tandem_queue_full_total", "queue" => "farewells").increment(1);
        } else if !teardowns.is_empty() {
            given_up.insert(call, CededCall { takeovers, teardowns, since: supervise::now().mono });
            self.wake();
        }
    }

    /// Records that both parties of a taken-over call have moved to this node, so that its former owner sends them no
    /// BYE.
    pub(crate) fn note_connected(&self, call: CallId, call_ids: [&str; 2]) {
        self.connected.lock().recent.insert(call, call_ids.map(leg));
    }

    /// Records the leg of `message` as reached if it is a BYE or the response to one. This covers a party that hangs up
    /// before the takeover has connected both.
    pub(crate) fn note_hangup(&self, call: CallId, message: Bytes) {
        let Some(bye) = sip::Message::parse(message).ok().filter(|it| it.method() == Method::Bye) else {
            return;
        };
        let (mut connected, closed) = (self.connected.lock(), leg(bye.call_id()));
        match connected.get(call) {
            None => connected.recent.insert(call, [closed; 2]),
            Some([first, second]) if first == second => connected.recent.insert(call, [first, closed]),
            Some(_) => None,
        };
    }

    /// Starts asking the other members about this node's calls, if the owner of any is undecided and this node has a
    /// lease.
    pub(super) fn follow(&self, here: &Arc<Calls>, now: Instant) {
        let (replicated, is_leased) = (here.cluster.replicated(), here.cluster.holds_lease(now));
        self.connected.lock().expire(now);
        let incarnation = here.cluster.incarnation();
        if self.incarnation.swap(incarnation, Ordering::Relaxed) != incarnation {
            self.wake();
        }
        if !is_leased || self.is_running.load(Ordering::Acquire) {
            return;
        }
        if !self.is_due.load(Ordering::Acquire) {
            *self.down.lock() = replicated.members().values().filter_map(fenced_incarnation).collect();
            return;
        }
        self.is_running.store(true, Ordering::Release);
        self.is_due.store(false, Ordering::Release);
        let here = Arc::clone(here);
        supervise::spawn(async move {
            let (reclaim, mut backoff) =
                (&here.takeover.reclaim, Backoff::new(MIN_RECLAIM_QUERY_PAUSE, MAX_RECLAIM_QUERY_PAUSE));
            while supervise::catch_panic("takeover", reclaim.round(&here)).await.unwrap_or(true) {
                tokio::time::sleep(backoff.next_delay()).await;
            }
            reclaim.is_running.store(false, Ordering::Release);
        });
    }

    /// Whether a member was fenced before this node and has been ever since, so that it cannot have taken over any of
    /// this node's calls.
    fn was_down_throughout(&self, member: &Member) -> bool {
        fenced_incarnation(member).is_some_and(|incarnation| self.down.lock().contains(&incarnation))
    }

    /// Queries the other members once about all calls whose owner is undecided, and returns whether another round is
    /// needed.
    async fn round(&self, here: &Arc<Calls>) -> bool {
        let (instance, now) = (NodeIncarnation::of(&here.cluster), supervise::now().mono);
        if !here.cluster.holds_lease(now) {
            self.wake();
            return false;
        }
        let mut in_doubt = here.directory.some(usize::MAX);
        in_doubt.retain(|(_, call)| call.slot.is_in_doubt(instance.incarnation));
        let replicated = here.cluster.replicated();
        let waits_for_failed_node =
            replicated.members().values().any(|it| fenced_incarnation(it).is_some() && !self.was_down_throughout(it));
        for page in in_doubt.chunks(CALLS_PER_RECLAIM_QUERY) {
            let calls: Vec<_> = page.iter().map(|(id, call)| (*id, version(&call.slot).0)).collect();
            for ((_, call), status) in
                page.iter().zip(statuses(here, instance, &calls, &|member| self.was_down_throughout(member)).await)
            {
                let step = match status {
                    // That node may never answer. An ended call must not hold its channels and ports until then, and
                    // its CDR can wait without it.
                    TakeoverStatus::Undecided if waits_for_failed_node && call.slot.has_ended() => {
                        CallHandoverStep::GiveUp
                    }
                    TakeoverStatus::Undecided => continue,
                    TakeoverStatus::Unclaimed => CallHandoverStep::Resume { incarnation: instance.incarnation },
                    TakeoverStatus::Connected(_)
                    | TakeoverStatus::Unsettled
                    | TakeoverStatus::Taken
                    | TakeoverStatus::Over => CallHandoverStep::GiveUp,
                };
                call.cast(CallMessage::Move(step));
            }
        }
        let given_up: Vec<_> = {
            let mut given_up = self.given_up.lock();
            given_up.retain(|_, call| now.since(call.since) < CEDED_CALL_BYE_RETENTION);
            given_up.iter().map(|(id, call)| (*id, call.takeovers)).collect()
        };
        for page in given_up.chunks(CALLS_PER_RECLAIM_QUERY) {
            let due =
                page.iter().zip(locate(here, page).await).flat_map(|((id, _), status)| self.take_due(*id, status));
            send(here, due.collect());
        }
        !in_doubt.is_empty() || !given_up.is_empty()
    }

    /// Takes the stored BYEs and other ending messages for those parties of a call that no other node has connected,
    /// once the call's status shows which they are.
    fn take_due(&self, call: CallId, status: TakeoverStatus) -> Vec<StoredTeardown> {
        if matches!(status, TakeoverStatus::Unsettled | TakeoverStatus::Undecided) {
            return Vec::new();
        }
        let mut teardowns = self.given_up.lock().remove(&call).map(|call| call.teardowns).unwrap_or_default();
        teardowns.retain(|teardown| is_due(&teardown.bytes, status));
        teardowns
    }
}

fn fenced_incarnation(member: &Member) -> Option<NodeIncarnation> {
    (member.liveness == Liveness::Fenced)
        .then_some(NodeIncarnation { node: member.id, incarnation: member.incarnation })
}

/// Whether a stored `message` that ends one leg of a dropped call must be sent, given the call's `status`: it must if
/// no other node has connected that leg.
fn is_due(message: &Bytes, status: TakeoverStatus) -> bool {
    match status {
        TakeoverStatus::Over | TakeoverStatus::Unclaimed => true,
        TakeoverStatus::Connected(legs) => {
            sip::Message::parse(message.clone()).is_ok_and(|it| !legs.contains(&leg(it.call_id())))
        }
        TakeoverStatus::Unsettled | TakeoverStatus::Taken | TakeoverStatus::Undecided => false,
    }
}

/// The hash that identifies a leg between nodes, because a Call-ID may be of any length.
fn leg(call_id: &str) -> u64 {
    SipHasher13::new().hash(call_id.as_bytes())
}

pub(super) fn send(here: &Arc<Calls>, mut teardowns: Vec<StoredTeardown>) {
    if teardowns.is_empty() {
        return;
    }
    let outlet = Arc::clone(&here.effects.outlet);
    supervise::spawn(async move {
        for pause in std::iter::once(Duration::ZERO).chain(BYE_RETRANSMIT_INTERVALS) {
            tokio::time::sleep(pause).await;
            for StoredTeardown { bytes, to } in &teardowns {
                outlet.send(bytes.clone(), to);
            }
            teardowns.retain(|teardown| !teardown.to.transport.is_reliable());
        }
    });
}

/// Returns how many times a local call has been taken over and, if both its parties are connected here, the hashes of
/// its legs' Call-IDs.
fn version(slot: &CallSlot) -> (u32, Option<[u64; 2]>) {
    let turn = slot.turn();
    turn.call().map_or((0, None), |call| (call.takeovers(), call.call_ids().map(|ids| ids.map(leg))))
}

/// Builds this node's response to the query of node `asker` about one call. `takeovers` is how many times the call had
/// been taken over when the asker had it.
pub(super) fn holding(here: &Calls, asker: NodeIncarnation, (call, takeovers): (CallId, u32)) -> LocalCallStatus {
    if here.takeover.postponed.has(call) {
        return LocalCallStatus::Checkpoint;
    }
    // If two nodes were both fenced or restarted and each had the call, the one with the later takeover owns it.
    let is_later = |own: u32| (own, here.cluster.me()) > (takeovers, asker.node);
    let records = &here.effects.records;
    // A CDR that is final here cannot yield to the asker's, whichever takeover was later.
    let has_cdr = || records.has_published(call) || records.waiting_takeovers(call).is_some_and(is_later);
    let has_had = match here.directory.find(call).filter(|place| !place.slot().has_left()) {
        Some(place) => {
            if let Some(since) = place.slot().replica(|replica| replica.tentative_since)
                && asker.node != here.cluster.me()
            {
                if let Some(actor) =
                    place.actor().filter(|_| supervise::now().mono.since(since) >= TAKEOVER_YIELD_TIMEOUT)
                {
                    actor.cast(CallMessage::Move(CallHandoverStep::Yield));
                }
                return LocalCallStatus::Checkpoint;
            }
            let (slot, (own, legs)) = (place.slot(), version(place.slot()));
            let is_owner = here.cluster.holds_lease(supervise::now().mono)
                && !slot.is_of_former_incarnation(here.cluster.incarnation());
            if (is_owner || is_later(own)) && !slot.has_ended() {
                return legs.filter(|_| is_owner).map_or(LocalCallStatus::Unsettled, LocalCallStatus::Connected);
            }
            is_later(own) || slot.has_ended() && has_cdr()
        }
        None => has_cdr(),
    };
    if here.takeover.claims.has(call) || here.replication.kept.knows(call, asker) {
        LocalCallStatus::Checkpoint
    } else if has_had {
        here.takeover.reclaim.connected.lock().get(call).map_or(LocalCallStatus::Ended, LocalCallStatus::Connected)
    } else {
        LocalCallStatus::Nothing
    }
}

/// Asks what became of calls that this node no longer has, each given with its takeover count. If a fenced member had
/// one, its checkpoint is on another node, so the parties need not wait for that member.
pub(super) async fn locate(here: &Arc<Calls>, calls: &[(CallId, u32)]) -> Vec<TakeoverStatus> {
    statuses(here, NodeIncarnation::of(&here.cluster), calls, &|member| fenced_incarnation(member).is_some()).await
}

/// Queries the other members for the status of these calls. Each call is given with the number of times it had been
/// taken over when this node had it.
async fn statuses(
    here: &Arc<Calls>,
    incarnation: NodeIncarnation,
    calls: &[(CallId, u32)],
    is_excused: QueryExemptMemberFilter<'_>,
) -> Vec<TakeoverStatus> {
    let first = ask_all(here, incarnation, calls, is_excused).await;
    if !first.iter().any(|status| status.needs_second_round()) {
        return first;
    }
    let both = first.into_iter().zip(ask_all(here, incarnation, calls, is_excused).await);
    both.map(
        |(first, second)| {
            if second.needs_second_round() && first != second { TakeoverStatus::Undecided } else { second }
        },
    )
    .collect()
}

async fn ask_all(
    here: &Arc<Calls>,
    incarnation: NodeIncarnation,
    calls: &[(CallId, u32)],
    is_excused: QueryExemptMemberFilter<'_>,
) -> Vec<TakeoverStatus> {
    let mut answers: Vec<_> = calls.iter().map(|call| vec![Some(holding(here, incarnation, *call))]).collect();
    let replicated = here.cluster.replicated();
    for member in replicated.members().values().filter(|member| member.id != incarnation.node && !member.witness) {
        match ask(here, member.id, incarnation, calls).await {
            Some(reply) => answers.iter_mut().zip(reply).for_each(|(answers, holding)| answers.push(Some(holding))),
            None if is_excused(member) => {}
            None => answers.iter_mut().for_each(|answers| answers.push(None)),
        }
    }
    answers.iter().map(|answers| TakeoverStatus::of(answers)).collect()
}

/// Asks one node for its state of these calls. Returns one response per call, in order.
async fn ask(
    here: &Calls,
    node: NodeId,
    incarnation: NodeIncarnation,
    calls: &[(CallId, u32)],
) -> Option<Vec<LocalCallStatus>> {
    let peer = here.cluster.mesh()?.peers().into_iter().find(|peer| peer.id == node && peer.linked)?;
    if peer.protocol >= LOCATE_CALLS_PROTOCOL {
        let question = ReplicationMessage::Locate { incarnation, calls: calls.to_vec() };
        let answer = here.cluster.ask(node, MessageKind::Checkpoint, question, TAKEOVER_REQUEST_TIMEOUT).await?;
        return LocateCallsReply::decode(&answer).map(|it| it.0).filter(|holdings| holdings.len() == calls.len());
    }
    let question = ReplicationMessage::Ask { incarnation, calls: calls.iter().map(|(call, _)| *call).collect() };
    let known = TakeoverClaimsReply::decode(
        &here.cluster.ask(node, MessageKind::Checkpoint, question, TAKEOVER_REQUEST_TIMEOUT).await?,
    )?;
    let holding = |(call, _): &(CallId, u32)| match call {
        _ if known.taken.contains(call) => LocalCallStatus::Taken,
        _ if known.undecided.contains(call) => LocalCallStatus::Checkpoint,
        _ => LocalCallStatus::Nothing,
    };
    Some(calls.iter().map(holding).collect())
}

/// Sends what ends a call to its parties, without taking it over. Its rows become observations, because its former node
/// knows better how long it lasted.
pub(super) fn end_unseen(here: &Arc<Calls>, mut call: Call, alive: Instant) {
    let (now, mut teardowns) = (supervise::now(), Vec::new());
    call.mark_overdue();
    here.contexts.with(|cx| {
        call.take_over(cx, now, now.mono.since(alive));
        call.give_up(cx, now);
    });
    while let Some(effect) = call.poll_effect() {
        if let Effect::Record(CdrOperation::End(row) | CdrOperation::Close(row)) = &effect {
            check_stored(here.effects.records.hold(row));
        }
        teardowns.extend(StoredTeardown::of(effect));
    }
    here.effects.records.abandon(call.id());
    send(here, teardowns);
}

#[cfg(test)]
mod tests {
    use super::*;
    use LocalCallStatus::{Checkpoint, Connected, Ended, Nothing, Taken, Unsettled};

    #[test]
    fn a_call_resumes_only_if_every_member_has_nothing_of_it() {
        assert_eq!(TakeoverStatus::of(&[Some(Nothing), Some(Nothing)]), TakeoverStatus::Unclaimed);
        assert_eq!(TakeoverStatus::of(&[Some(Nothing), None]), TakeoverStatus::Undecided);
        assert_eq!(TakeoverStatus::of(&[Some(Checkpoint), Some(Nothing)]), TakeoverStatus::Undecided);
        assert_eq!(TakeoverStatus::of(&[Some(Nothing), Some(Ended)]), TakeoverStatus::Over);
    }

    #[test]
    fn a_call_that_has_ended_on_one_node_may_go_on_at_another() {
        assert_eq!(
            TakeoverStatus::of(&[Some(Ended), Some(Connected([1, 2])), None]),
            TakeoverStatus::Connected([1, 2])
        );
        assert_eq!(TakeoverStatus::of(&[Some(Ended), Some(Checkpoint), Some(Unsettled)]), TakeoverStatus::Unsettled);
        assert_eq!(TakeoverStatus::of(&[Some(Ended), Some(Taken)]), TakeoverStatus::Taken);
        assert_eq!(TakeoverStatus::of(&[Some(Ended), Some(Checkpoint)]), TakeoverStatus::Undecided);
        assert_eq!(TakeoverStatus::of(&[Some(Ended), None]), TakeoverStatus::Undecided);
    }

    fn bye(call_id: &str) -> Bytes {
        Bytes::from(format!(
            "BYE sip:b@192.0.2.2 SIP/2.0\r\nVia: SIP/2.0/UDP 192.0.2.1;branch=z9hG4bK1\r\nFrom: <sip:a@h>;tag=1\r\n\
                 To: <sip:b@h>;tag=2\r\nCall-ID: {call_id}\r\nCSeq: 2 BYE\r\nContent-Length: 0\r\n\r\n"
        ))
    }

    #[test]
    fn no_second_bye_goes_to_a_party_that_hung_up_during_the_takeover() {
        let (reclaim, call) = (FencedCallReclaimer::default(), CallId::of_bits(1));
        let due = || {
            let status = reclaim.connected.lock().get(call).map_or(TakeoverStatus::Over, TakeoverStatus::Connected);
            ["caller", "callee"].map(|party| is_due(&bye(party), status))
        };
        reclaim.note_hangup(call, bye("caller"));
        assert_eq!(due(), [false, true]);
        reclaim.note_hangup(call, bye("callee"));
        reclaim.note_hangup(call, bye("caller"));
        assert_eq!(due(), [false, false]);
    }

    #[test]
    fn a_bye_goes_only_to_a_leg_that_the_new_owner_does_not_have() {
        let called_again = TakeoverStatus::Connected(["caller", "second callee"].map(leg));
        assert!(!is_due(&bye("caller"), called_again) && is_due(&bye("first"), called_again));
        assert!(is_due(&bye("caller"), TakeoverStatus::Over) && !is_due(&bye("first"), TakeoverStatus::Taken));
    }
}
