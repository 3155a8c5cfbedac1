//! This node's state for one call: the call itself, and the data that outlives its actor or a panic.
//!
//! There are two locks. One is held for a whole turn (the processing of one input) and must not be acquired while
//! holding any other lock. The other guards data that other threads access during a turn, when a trunk grants a
//! channel, an account grants credit or a standby confirms a checkpoint. It is held briefly, and only a standby's queue
//! and the unconfirmed releases may be locked under it. Values needed for every message are atomics.

use super::crash::CallPanicRecoveryState;
use super::directory::{InviteKey, InviteLookupKeys};
use super::timer::CallTimer;
use crate::credit::{CallCreditReservations, UnbilledLegs};
use crate::replication::CallReplicaTracker;
use crate::takeover::TakeoverOrigin;
use ::call::record::{CdrOperation, CdrRow};
use ::call::{BlfUsers, Call, EdgeNodeDependence, Effect};
use bytes::Bytes;
use ledger::credit::Reservation;
use parking_lot::{Mutex, MutexGuard};
use primitives::clock::{Instant, Now};
use routing::View;
use routing::view::PoolKind;
use schema::Name;
use smallvec::SmallVec;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use trace::CallTrace;
use tracing::Span;

/// Maximum queued messages per call. More are dropped and counted, and SIP retransmits them.
const MAX_QUEUED_MESSAGES_PER_CALL: u32 = 64;
/// How long after it was written a call's serialised checkpoint is dropped from this node's memory. By then the call is
/// most likely established and idle, and the checkpoint can be recreated from it.
const CHECKPOINT_CACHE_TTL: Duration = Duration::from_secs(4);

/// The stage of a call's actor. Which node owns the call is its [`ownership::State`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum CallStage {
    /// The call has not processed any input yet.
    #[default]
    New,
    /// The call is active on this node.
    Live,
    /// The call has ended and only answers retransmissions. The same INVITE over another path starts a new call.
    Ended,
    /// The call has ended and only answers retransmissions, and its actor has already stopped.
    Lingering,
    /// The call has panicked.
    Failed,
}

impl CallStage {
    const ALL: [Self; 5] = [Self::New, Self::Live, Self::Ended, Self::Lingering, Self::Failed];
}

/// The per-call state on this node.
#[derive(Default)]
pub struct CallSlot {
    /// The number of messages queued or being handled.
    pending_messages: AtomicU32,
    /// The index of the call's [`CallStage`] in [`CallStage::ALL`]; changed only while the call processes an input.
    stage: AtomicU8,
    /// The index of the call's [`ownership::State`], by default that of an owner. It is changed only while the call
    /// processes an input, or while it is postponed.
    ownership: AtomicU8,
    /// Whether the call was ever replicated to a standby. If not, the checks of its replication state, which run
    /// several times per input, are skipped.
    is_replicated: AtomicBool,
    /// Whether the call has ever held an account's channel. If not, no turn needs the lock to look for a spare one.
    has_pool: AtomicBool,
    /// The call has been above the paid channels of an account.
    has_burst: AtomicBool,
    turn: Mutex<CallTurnState>,
    shared: Mutex<SharedCallState>,
    /// The key of the initial INVITE.
    pub(super) key: Option<InviteKey>,
    /// The key that identifies the initial INVITE even if a proxy sends it again over another path.
    pub(super) request_key: Option<InviteKey>,
    /// When the call began on this node; [`Instant::ORIGIN`] for a restored call.
    pub(super) began: Instant,
}

/// State accessed only while the call processes an input.
#[derive(Default)]
pub(crate) struct CallTurnState {
    /// The call's state machine. Absent before the call has begun, after it has failed, and once it is over.
    pub(super) call: Option<Box<Call>>,
    /// The call's tracing span, created at its first input if per-call spans are used.
    pub(super) span: Option<Span>,
    pub(crate) data: CallData,
}

/// The node's data about a call that is kept from one of its inputs to the next.
#[derive(Default)]
pub(crate) struct CallData {
    /// An effect held back while this node has no lease (permission from the cluster to act for its calls). All later
    /// effects wait behind it.
    pub(super) held_effect: Option<Box<Effect>>,
    /// The 100 Trying while it waits for the call to be stored, and the time by which that must begin.
    pub(super) held_trying: Option<Box<HeldTrying>>,
    /// Finished CDR rows that another node may write as well. They are held until the call is known to belong to this
    /// node.
    pub(super) held_rows: Vec<CdrRow>,
    /// The revision of the configuration tables that the call uses throughout its setup.
    pub(super) view: Option<Weak<View>>,
    /// Until when this node relays the media of a call that has moved to another node.
    pub(super) carries_until: Instant,
    /// Credit has been kept for a late answer.
    pub(super) keeps_credit: bool,
    /// The standby has been sent a checkpoint in which the caller has a dialog.
    pub(super) has_replicated_dialog: bool,
    /// The next INVITE to a callee is on the disk already, with its provisional CDR row.
    pub(super) has_stored_dial: bool,
    /// A callee's 487 that may be the work of another node.
    pub(super) held_cancellation: Option<Box<HeldCancellation>>,
    /// Set while the call may be given back.
    pub(crate) tentative: Option<Box<TentativeTakeover>>,
    /// A node that was down at the takeover may have had the call, and have written its final CDR.
    pub(crate) has_unasked_owner: bool,
    /// The effects that wait for the standby are the reaction to a party's message.
    pub(crate) has_delayed_reaction: bool,
    /// The mark of the last request that was sent without a lease, as such a reaction. It may be retransmitted.
    pub(crate) reaction_mark: u32,
    /// The call's SIP trace.
    pub(crate) trace: CallTrace,
}

/// A takeover that may be given back. Until it is committed, it stores neither rows nor checkpoints, so that a crash
/// of this node leaves the call to its former one too.
pub(crate) struct TentativeTakeover {
    pub(crate) origin: TakeoverOrigin,
    /// The CDR operations that wait for the commit.
    pub(crate) rows: Vec<CdrOperation>,
}

/// A 100 Trying that waits for its call to be stored.
pub(super) struct HeldTrying {
    pub(super) effect: Effect,
    /// When it is sent anyway.
    pub(super) due: Instant,
}

/// A 487 that waits until its call is known to be this node's.
pub(super) struct HeldCancellation {
    pub(super) response: sip::Message,
    pub(super) flow: sip::Flow,
    /// When the wait ends.
    pub(super) until: Instant,
}

impl CallTurnState {
    /// The call, unless it has not begun or is over.
    pub(crate) fn call(&self) -> Option<&Call> {
        self.call.as_deref()
    }

    /// The SIP users in the call.
    pub(super) fn blf_users(&self) -> BlfUsers {
        self.call.as_ref().map_or_else(BlfUsers::new, |call| call.blf_users())
    }

    /// How the call depends on the sockets of another node.
    pub(crate) fn dependence_on(&self, node: placement::NodeId) -> Option<EdgeNodeDependence> {
        self.call.as_ref()?.dependence_on_node(node)
    }

    /// Takes the snapshot from which the call is restored if it panics on its next input. `written` is the time of its
    /// last checkpoint.
    ///
    /// The snapshot replaces that checkpoint, and restoring it adds the time since `written`. So its durations must be
    /// measured up to `written`, not up to `now`.
    fn panic_recovery_state(&self, written: Instant, now: Now) -> CallPanicRecoveryState {
        let state = self.call.as_ref().and_then(|call| call.build_unencoded_checkpoint(now.back_to(written)));
        state
            .map_or(CallPanicRecoveryState::Nothing, |state| CallPanicRecoveryState::Snapshot(Box::new(state), written))
    }
}

/// The part of a call's state that other threads may access while the call processes an input.
#[derive(Default)]
struct SharedCallState {
    crash: CallPanicRecoveryState,
    /// The trunks on which the call holds a channel, one entry per channel. A channel not listed here is never
    /// released.
    channels: SmallVec<[Arc<str>; 2]>,
    /// The call has been removed, so a channel or credit reservation recorded now would never be released.
    is_forgotten: bool,
    /// The credit reserved by the call's legs.
    reservations: CallCreditReservations,
    /// The call's answered, chargeable legs that have no final CDR yet.
    unbilled: UnbilledLegs,
    is_watched: bool,
    /// The relay session, once there is one.
    relay_session: Option<relay::SessionId>,
    timer: CallTimer,
    replica: CallReplicaTracker,
}

impl CallSlot {
    /// Creates the per-call state for a call that started on another node. `key` identifies its initial INVITE.
    #[must_use]
    pub fn new(key: Option<InviteKey>) -> Self {
        Self { key, ..Self::default() }
    }

    /// Creates the per-call state for a new call that is about to receive the INVITE with these keys.
    pub(super) fn for_new_invite(keys: Option<InviteLookupKeys>, call: Call, began: Instant) -> Self {
        let turn = CallTurnState { call: Some(Box::new(call)), ..CallTurnState::default() };
        let (key, request_key) = keys.map(|keys| (keys.invite, keys.request)).unzip();
        Self { key, request_key, began, turn: Mutex::new(turn), ..Self::default() }
    }

    /// The call's lifecycle stage on this node.
    #[must_use]
    pub fn stage(&self) -> CallStage {
        CallStage::ALL.get(usize::from(self.stage.load(Ordering::Acquire))).copied().unwrap_or_default()
    }

    /// Sets the call's lifecycle stage. Use it only while holding the lock under which the call processes inputs.
    pub(super) fn set_stage(&self, stage: CallStage) {
        self.stage.store(stage as u8, Ordering::Release);
    }

    /// Whether another node now controls the call.
    pub(crate) fn has_moved_to_other_node(&self) -> bool {
        self.ownership().has_left()
    }

    /// The call's ownership as of its last input.
    #[must_use]
    pub fn ownership(&self) -> ownership::State {
        ownership::State::ALL[usize::from(self.ownership.load(Ordering::Acquire))]
    }

    /// Stores the result of a transition.
    pub fn set_ownership(&self, state: ownership::State) {
        self.ownership.store(state as u8, Ordering::Release);
    }

    /// The call's ownership now that this node has this `incarnation`. A call learns of a fence only with its next
    /// input, so that rejoining need not visit every call.
    pub(crate) fn ownership_in_incarnation(&self, incarnation: u64) -> ownership::State {
        let mut state = self.ownership();
        if self.is_of_former_incarnation(incarnation) {
            state.handle(ownership::Input::Fenced, ownership::Lease::Lost);
        }
        state
    }

    /// Whether the call has ended.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.stage(), CallStage::Ended | CallStage::Lingering)
    }

    /// Whether the call may still write a CDR row. The rows of an ended call can wait for the lease. Waits for the end
    /// of the call's turn.
    pub(crate) fn may_still_write_cdr_rows(&self) -> bool {
        if self.stage() != CallStage::Ended {
            return !self.has_ended();
        }
        let turn = self.lock_for_turn();
        let is_row_stashed = matches!(turn.data.held_effect.as_deref(), Some(Effect::Record(_)));
        is_row_stashed || turn.call.as_deref().is_some_and(Call::has_queued_cdr_rows)
    }

    /// Locks the call to process one input (a turn). The caller must not hold a lock or be in any call's turn.
    pub(crate) fn lock_for_turn(&self) -> MutexGuard<'_, CallTurnState> {
        self.turn.lock()
    }

    /// Locks the call to process one input, like `turn`, but returns `None` instead of waiting if the call is already
    /// locked.
    pub(super) fn try_lock_for_turn(&self) -> Option<MutexGuard<'_, CallTurnState>> {
        self.turn.try_lock()
    }

    /// Counts a message that is about to be queued for the call. Returns `false` if the message is subject to the queue
    /// limit (`is_bounded`) and the queue is full.
    pub(super) fn count_queued_message(&self, is_bounded: bool) -> bool {
        let fits = self.pending_messages.fetch_add(1, Ordering::Relaxed) < MAX_QUEUED_MESSAGES_PER_CALL || !is_bounded;
        if !fits {
            self.uncount_queued_message();
        }
        fits
    }

    /// Claims the call for handling a message on the current thread, and counts that message as pending. Returns
    /// `false`, counting nothing, if another message is queued or being handled.
    pub(super) fn claim_if_idle(&self) -> bool {
        self.pending_messages.compare_exchange(0, 1, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Decrements the call's count of pending messages, after one was handled or dropped.
    pub(super) fn uncount_queued_message(&self) {
        self.pending_messages.fetch_sub(1, Ordering::AcqRel);
    }

    /// The messages that are queued or being handled.
    pub(crate) fn queued_message_count(&self) -> u64 {
        self.pending_messages.load(Ordering::Relaxed).into()
    }

    /// Accesses the call's replication state.
    pub(crate) fn with_replica_tracker<R>(&self, work: impl FnOnce(&mut CallReplicaTracker) -> R) -> R {
        let mut shared = self.shared.lock();
        let result = work(&mut shared.replica);
        self.is_replicated.store(shared.replica.incarnation().is_some(), Ordering::Release);
        result
    }

    /// Runs `work` on the call's replication state. Returns `None` if the call was never replicated.
    fn with_tracker_if_replicated<R>(&self, work: impl FnOnce(&mut CallReplicaTracker) -> Option<R>) -> Option<R> {
        if self.is_replicated.load(Ordering::Acquire) { self.with_replica_tracker(work) } else { None }
    }

    /// This node's incarnation (membership period) at the time when the call was replicated, if it ever was.
    pub(crate) fn replicated_in_incarnation(&self) -> Option<u64> {
        self.with_tracker_if_replicated(|replica| replica.incarnation())
    }

    /// Whether the call was replicated in an incarnation (membership period) of this node other than `incarnation`.
    pub(crate) fn is_of_former_incarnation(&self, incarnation: u64) -> bool {
        self.replicated_in_incarnation().is_some_and(|then| then != incarnation)
    }

    /// Whether another node may have taken this call over: it is still active here, but was replicated before this node
    /// was fenced (excluded from the cluster) and rejoined as incarnation `incarnation`. The other nodes must then
    /// confirm that none of them has the call.
    pub(crate) fn may_have_been_taken_over(&self, incarnation: u64) -> bool {
        self.ownership_in_incarnation(incarnation).is_in_doubt()
    }

    /// Until when the call's effects are held back to wait for the standby's acknowledgement of a checkpoint.
    pub(super) fn effects_held_until(&self) -> Option<Instant> {
        self.with_tracker_if_replicated(|replica| replica.effects_held_until())
    }

    /// Stops holding back the call's effects once the wait for the standby has timed out. Returns whether they proceed
    /// although the checkpoint is unacknowledged.
    pub(super) fn expire_standby_ack_wait(&self, now: Instant) -> bool {
        self.with_tracker_if_replicated(|replica| replica.release_effects_if_timed_out(now).then_some(())).is_some()
    }
}

/// Recovery after a panic.
impl CallSlot {
    /// Stores the state from which the call is restored after a panic.
    pub(super) fn set_panic_recovery_state(&self, crash: CallPanicRecoveryState) {
        self.shared.lock().crash = crash;
    }

    /// Removes and returns the state from which the call is restored after a panic.
    pub(super) fn take_panic_recovery_state(&self) -> CallPanicRecoveryState {
        std::mem::take(&mut self.shared.lock().crash)
    }

    /// The initial INVITE and its flow, as long as the call has written no checkpoint.
    pub(super) fn invite_before_first_checkpoint(&self) -> Option<(Bytes, sip::Flow)> {
        let CallPanicRecoveryState::Invite(bytes, flow) = &self.shared.lock().crash else { return None };
        Some((bytes.clone(), *flow))
    }

    /// Whether no separate snapshot is kept for recovery from a panic, because the idle call itself serves as one.
    #[must_use]
    pub fn is_snapshot_omitted_while_idle(&self) -> bool {
        matches!(self.shared.lock().crash, CallPanicRecoveryState::Whole(_))
    }

    /// The call's restorable checkpoint and its time; `None` if it has none yet or has ended. The caller must not hold
    /// a lock or be processing any call's input.
    pub(crate) fn restorable_checkpoint(&self, now: Now) -> Option<(Bytes, Instant)> {
        let is_whole = |shared: &SharedCallState| matches!(shared.crash, CallPanicRecoveryState::Whole(_));
        if let Some(mut shared) = Some(self.shared.lock()).filter(|shared| !is_whole(shared)) {
            return shared.crash.checkpoint_bytes();
        }
        let turn = self.turn.lock();
        let mut shared = self.shared.lock();
        // The call may have processed an input meanwhile.
        if let CallPanicRecoveryState::Whole(written) = shared.crash {
            shared.crash = turn.panic_recovery_state(written, now);
        }
        shared.crash.checkpoint_bytes()
    }

    /// Frees the memory of a long-idle call's serialised checkpoint, which can be recreated from the call itself.
    pub(crate) fn drop_cached_checkpoint(&self, now: Instant) {
        // Skip a call that is processing an input, since its state may be inconsistent.
        let Some(_idle) = self.try_lock_for_turn() else { return };
        let mut shared = self.shared.lock();
        if let CallPanicRecoveryState::Checkpoint(_, written) = shared.crash
            && now.since(written) > CHECKPOINT_CACHE_TTL
        {
            shared.crash = CallPanicRecoveryState::Whole(written);
        }
    }

    /// Takes a snapshot for recovery from a panic before the call processes an input, unless one already exists.
    /// Returns the time of the last checkpoint if it took one.
    pub(super) fn snapshot_before_input(&self, turn: &CallTurnState) -> Option<Instant> {
        let mut shared = self.shared.lock();
        let CallPanicRecoveryState::Whole(written) = shared.crash else { return None };
        shared.crash = turn.panic_recovery_state(written, supervise::now());
        Some(written)
    }

    /// Drops the recovery snapshot after the call has processed an input successfully. A checkpoint of this same state
    /// that was serialised meanwhile is kept for a while ([`Self::drop_cached_checkpoint`]).
    pub(super) fn drop_snapshot_after_input(&self, since: Instant) {
        let mut shared = self.shared.lock();
        if !matches!(shared.crash, CallPanicRecoveryState::Checkpoint(_, written) if written == since) {
            shared.crash = CallPanicRecoveryState::Whole(since);
        }
    }

    /// Whether a snapshot or checkpoint exists from which the call can be restored after a panic, even if it is
    /// slightly out of date.
    pub(super) fn is_restorable(&self) -> bool {
        matches!(
            self.shared.lock().crash,
            CallPanicRecoveryState::Snapshot(..) | CallPanicRecoveryState::Checkpoint(..)
        )
    }
}

/// The resources that the call holds.
impl CallSlot {
    /// Records that the call has acquired a channel of `trunk`; returns `false` if the call was already removed.
    pub(crate) fn add_channel(&self, trunk: &Arc<str>) -> bool {
        let mut shared = self.shared.lock();
        if !shared.is_forgotten {
            shared.channels.push(Arc::clone(trunk));
            if let Some((kind, _)) = PoolKind::parse(trunk) {
                self.has_pool.store(true, Ordering::Relaxed);
                self.has_burst.fetch_or(kind == PoolKind::Burst, Ordering::Relaxed);
            }
        }
        !shared.is_forgotten
    }

    /// Whether the call holds a channel or media. One that has ended and only awaits an ACK or retransmission has
    /// released everything.
    pub(crate) fn holds_channel_or_media(&self) -> bool {
        let shared = self.shared.lock();
        shared.relay_session.is_some() || !shared.channels.is_empty()
    }

    /// How many channels of a trunk the call holds.
    pub(crate) fn count_channels_of(&self, trunk: &str) -> usize {
        self.shared.lock().channels.iter().filter(|held| ***held == *trunk).count()
    }

    /// The accounts for which the call bursts; `None` if it never has.
    pub(crate) fn list_bursting_accounts(&self) -> Option<Vec<Name>> {
        if !self.has_burst.load(Ordering::Relaxed) {
            return None;
        }
        let shared = self.shared.lock();
        let pools = shared.channels.iter().filter_map(|name| PoolKind::parse(name));
        Some(pools.filter(|(kind, _)| *kind == PoolKind::Burst).map(|(_, account)| account.into()).collect())
    }

    /// Removes and returns the first channel that `is_spare` selects, given its name and the names before it.
    pub(crate) fn take_spare_pool_channel(&self, is_spare: impl Fn(&Name, &[Name]) -> bool) -> Option<Name> {
        if !self.has_pool.load(Ordering::Relaxed) {
            return None;
        }
        let channels = &mut self.shared.lock().channels;
        let at = (0..channels.len()).find(|at| is_spare(&channels[*at], &channels[..*at]))?;
        Some(channels.swap_remove(at))
    }

    /// Removes one channel of `trunk` from those that the call holds; returns `false` if it holds none.
    #[must_use]
    pub(crate) fn remove_channel(&self, trunk: &str) -> bool {
        let mut shared = self.shared.lock();
        let place = shared.channels.iter().position(|held| **held == *trunk);
        place.map(|place| shared.channels.swap_remove(place)).is_some()
    }

    /// Returns all channels of a call that may acquire them again, for the caller to release.
    pub(crate) fn take_channels(&self) -> SmallVec<[Arc<str>; 2]> {
        std::mem::take(&mut self.shared.lock().channels)
    }

    /// Returns all channels that the call still holds, for the caller to release, and marks the call as removed.
    #[must_use]
    pub(crate) fn take_channels_and_mark_removed(&self) -> SmallVec<[Arc<str>; 2]> {
        let mut shared = self.shared.lock();
        shared.is_forgotten = true;
        std::mem::take(&mut shared.channels)
    }

    /// Adds `reservation` to the credit that the leg of `attempt` has reserved from `account`. If the call was already
    /// removed, returns `reservation` so that it can be released.
    pub(crate) fn add_reservation(
        &self,
        attempt: u32,
        account: &Name,
        reservation: Reservation,
    ) -> Option<Reservation> {
        let mut shared = self.shared.lock();
        if shared.is_forgotten {
            return Some(reservation);
        }
        shared.reservations.add_reservation(attempt, account, reservation);
        None
    }

    /// Accesses the legs' credit reservations.
    pub(crate) fn with_reservations<R>(&self, work: impl FnOnce(&mut CallCreditReservations) -> R) -> R {
        work(&mut self.shared.lock().reservations)
    }

    /// Runs `work` on the call's answered, chargeable legs that have no final CDR yet.
    pub(crate) fn with_unbilled_legs<R>(&self, work: impl FnOnce(&mut UnbilledLegs) -> R) -> R {
        work(&mut self.shared.lock().unbilled)
    }

    /// Whether fraud control counts a leg of the call.
    pub(crate) fn is_watched_for_fraud(&self) -> bool {
        self.shared.lock().is_watched
    }

    pub(crate) fn set_watched_for_fraud(&self) {
        self.shared.lock().is_watched = true;
    }

    /// The call's media relay session, if it has one.
    pub(crate) fn relay_session(&self) -> Option<relay::SessionId> {
        self.shared.lock().relay_session
    }

    /// Records the call's media relay session.
    pub(crate) fn set_relay_session(&self, session: relay::SessionId) {
        self.shared.lock().relay_session = Some(session);
    }

    /// Removes and returns the call's media relay session.
    pub(crate) fn take_relay_session(&self) -> Option<relay::SessionId> {
        self.shared.lock().relay_session.take()
    }
}

/// The call's timer.
impl CallSlot {
    /// Runs `action` on the call's timer.
    pub(super) fn with_timer<R>(&self, action: impl FnOnce(&mut CallTimer) -> R) -> R {
        action(&mut self.shared.lock().timer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn cached_checkpoint_is_dropped_when_idle_but_never_during_a_turn() {
        let slot = CallSlot::default();
        let is_written = || matches!(slot.shared.lock().crash, CallPanicRecoveryState::Checkpoint(..));
        slot.set_panic_recovery_state(CallPanicRecoveryState::Checkpoint(Bytes::from_static(b"state"), at(10)));
        slot.drop_cached_checkpoint(at(14));
        assert!(is_written(), "it has not been quiet for long");
        let turn = slot.lock_for_turn();
        slot.drop_cached_checkpoint(at(15));
        assert!(is_written(), "it may break in this turn");
        drop(turn);
        slot.drop_cached_checkpoint(at(15));
        assert!(matches!(slot.shared.lock().crash, CallPanicRecoveryState::Whole(written) if written == at(10)));
        assert!(slot.restorable_checkpoint(supervise::now()).is_none(), "there is no call any more");
        assert!(matches!(slot.shared.lock().crash, CallPanicRecoveryState::Nothing));
    }

    #[test]
    fn forgotten_call_releases_its_resources_and_acquires_no_more() {
        let slot = CallSlot::default();
        let trunk = Arc::from("trunk");
        let account = Name::from("account");
        assert!(slot.add_channel(&trunk) && slot.add_reservation(1, &account, Reservation::default()).is_none());
        assert_eq!(slot.take_channels_and_mark_removed().len(), 1);
        assert!(!slot.add_channel(&trunk) && slot.add_reservation(2, &account, Reservation::default()).is_some());
        assert_eq!(slot.with_reservations(CallCreditReservations::take_all).len(), 1);
    }

    #[test]
    fn each_stage_reads_back_as_it_was_set() {
        let slot = CallSlot::default();
        assert_eq!(slot.stage(), CallStage::New);
        assert_eq!(slot.ownership(), ownership::State::Owner);
        for stage in CallStage::ALL {
            slot.set_stage(stage);
            assert_eq!(slot.stage(), stage);
        }
    }

    #[test]
    fn peer_messages_are_bounded_but_requested_results_are_always_queued() {
        let slot = CallSlot::default();
        assert!(slot.claim_if_idle() && !slot.claim_if_idle(), "one is being handled");
        assert_eq!((0..100).filter(|_| slot.count_queued_message(true)).count(), 63);
        assert!(slot.count_queued_message(false));
        (0..65).for_each(|_| slot.uncount_queued_message());
        assert!(slot.claim_if_idle());
    }
}
