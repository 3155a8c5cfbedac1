//! What this node has of one call: the call itself, and what outlives its actor and a panic.
//!
//! There are two locks. One is held for a whole turn; nobody who holds another lock takes it. The other is for what others read and note
//! while a turn is under way: a trunk grants a channel, an account lends money, a backup confirms a state. It is held for a moment, and under
//! it nothing is locked but the queue of a backup. What is asked about every message is read without a lock.

use super::crash::CrashState;
use super::directory::{InviteKey, Keys};
use crate::credit::{Stakes, Unbilled};
use crate::replication::Replica;
use ::call::record::Row;
use ::call::{Call, Dependence, Effect, Lines};
use ::credit::Stake;
use bytes::Bytes;
use clock::{Instant, Now};
use model::Name;
use parking_lot::{Mutex, MutexGuard};
use routing::View;
use smallvec::SmallVec;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use trace::CallTrace;
use tracing::Span;

/// Messages that may wait at one call; more are dropped and counted, SIP sends them again.
const PENDING: u32 = 64;
/// A call that is quiet for so long has most likely been set up, and is not worth its bytes twice.
const QUIET: Duration = Duration::from_secs(4);

/// How far a call is on this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Stage {
    /// Nothing has happened to it yet.
    #[default]
    New,
    /// It goes on here.
    Live,
    /// It has ended, and answers what comes again. Whoever sends the same INVITE by another way means another call.
    Ended,
    /// The same, without an actor.
    Lingering,
    /// Its state is packed for another node: it says nothing until that has answered.
    Leaving,
    /// Another node leads it. This one carries its media until the parties have followed.
    Left,
    /// It has panicked.
    Failed,
}

impl Stage {
    const ALL: [Self; 7] =
        [Self::New, Self::Live, Self::Ended, Self::Lingering, Self::Leaving, Self::Left, Self::Failed];
}

/// See the module.
#[derive(Default)]
pub struct CallSlot {
    /// Messages that wait or are being handled.
    pending: AtomicU32,
    /// The place of its [`Stage`] in [`Stage::ALL`]; changed in turns alone.
    stage: AtomicU8,
    /// It was given to a backup: what only such a call has need not be asked of any other, several times a turn.
    is_replicated: AtomicBool,
    turn: Mutex<TurnState>,
    shared: Mutex<Shared>,
    /// The key of the initial INVITE.
    pub(super) key: Option<InviteKey>,
    /// The key that it has whichever way it comes.
    pub(super) request: Option<InviteKey>,
}

/// What only a turn touches.
#[derive(Default)]
pub(crate) struct TurnState {
    /// Absent before the call has begun, after it has failed, and once it is over.
    pub(super) call: Option<Box<Call>>,
    /// Of the call, once it has taken a turn, where calls have spans.
    pub(super) span: Option<Span>,
    pub(crate) memory: Memory,
}

/// What one turn keeps for the next.
#[derive(Default)]
pub(crate) struct Memory {
    /// What this node must not do while it has no lease; everything else waits behind it.
    pub(super) stash: Option<Box<Effect>>,
    /// Finished rows that another node may write as well. They wait until the call is known to be this node's.
    pub(super) held_rows: Vec<Row>,
    /// The tables that the call is set up by.
    pub(super) view: Option<Weak<View>>,
    /// Until when this node carries the media of a call that has left.
    pub(super) carries_until: Instant,
    /// What explains the call afterwards.
    pub(crate) trace: CallTrace,
}

impl TurnState {
    /// The call, unless it has not begun or is over.
    pub(crate) fn call(&self) -> Option<&Call> {
        self.call.as_deref()
    }

    /// The lines in the call.
    pub(super) fn lines(&self) -> Lines {
        self.call.as_ref().map_or_else(Lines::new, |call| call.lines())
    }

    /// How the call depends on the sockets of another node.
    pub(crate) fn dependence_on(&self, node: placement::NodeId) -> Option<Dependence> {
        self.call.as_ref()?.dependence_on(node)
    }

    /// What is left of the call if it breaks in its next turn.
    fn crash_state(&self, written: Instant, now: Now) -> CrashState {
        let state = self.call.as_ref().and_then(|call| call.snapshot(now));
        state.map_or(CrashState::Nothing, |state| CrashState::Snapshot(Box::new(state), written))
    }
}

/// What others touch as well.
#[derive(Default)]
struct Shared {
    crash: CrashState,
    /// Trunks of which it holds a channel, one entry each. What is not here is given back by nobody.
    channels: SmallVec<[Arc<str>; 2]>,
    /// The call is forgotten: what is noted now would be given back by nobody.
    is_forgotten: bool,
    /// What its legs have reserved of their payers' money.
    stakes: Stakes,
    /// Its legs that cost somebody money.
    unbilled: Unbilled,
    /// The relay session, once there is one.
    media: Option<relay::SessionId>,
    alarm: Alarm,
    replica: Replica,
}

/// When a call wants to be woken, and what the wheel knows of that.
#[derive(Default)]
struct Alarm {
    /// What the call wants.
    deadline: Option<Instant>,
    /// The earliest alarm that is set.
    armed: Option<Instant>,
}

/// What an alarm meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rung {
    /// The deadline has passed.
    Due,
    /// It has moved to here.
    Later(Instant),
    /// The call wants none any more.
    Never,
}

impl CallSlot {
    /// Of a call that an INVITE of this key began elsewhere.
    #[must_use]
    pub fn new(key: Option<InviteKey>) -> Self {
        Self { key, ..Self::default() }
    }

    /// Of this call, which an INVITE of these keys is about to begin.
    pub(super) fn beginning(keys: Keys, call: Call) -> Self {
        let turn = TurnState { call: Some(Box::new(call)), ..TurnState::default() };
        Self { key: Some(keys.invite), request: Some(keys.request), turn: Mutex::new(turn), ..Self::default() }
    }

    /// How far the call is.
    #[must_use]
    pub fn stage(&self) -> Stage {
        Stage::ALL.get(usize::from(self.stage.load(Ordering::Acquire))).copied().unwrap_or_default()
    }

    /// Notes how far it is. For turns.
    pub(super) fn set_stage(&self, stage: Stage) {
        self.stage.store(stage as u8, Ordering::Release);
    }

    /// Whether another node leads it now.
    pub(crate) fn has_left(&self) -> bool {
        self.stage() == Stage::Left
    }

    /// Whether it has ended.
    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.stage(), Stage::Ended | Stage::Lingering)
    }

    /// Its turn. For whoever holds no lock, and is in no turn of any call.
    pub(crate) fn turn(&self) -> MutexGuard<'_, TurnState> {
        self.turn.lock()
    }

    /// The same, unless somebody has it.
    pub(super) fn try_turn(&self) -> Option<MutexGuard<'_, TurnState>> {
        self.turn.try_lock()
    }

    /// Counts a message that is about to wait; `false` if too many do, and this one is of a bounded kind.
    pub(super) fn expect(&self, is_bounded: bool) -> bool {
        let fits = self.pending.fetch_add(1, Ordering::Relaxed) < PENDING || !is_bounded;
        if !fits {
            self.taken();
        }
        fits
    }

    /// The same for a message that is handled at once; `false` if another one is being handled or waits.
    pub(super) fn expect_none_before(&self) -> bool {
        self.pending.compare_exchange(0, 1, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// A message has been handled, or is lost.
    pub(super) fn taken(&self) {
        self.pending.fetch_sub(1, Ordering::AcqRel);
    }

    /// Works on what is known of the call's state at its backups.
    pub(crate) fn replica<R>(&self, work: impl FnOnce(&mut Replica) -> R) -> R {
        let mut shared = self.shared.lock();
        let result = work(&mut shared.replica);
        self.is_replicated.store(shared.replica.life().is_some(), Ordering::Release);
        result
    }

    /// The same of a call that was given to a backup.
    fn replicated<R>(&self, work: impl FnOnce(&mut Replica) -> Option<R>) -> Option<R> {
        if self.is_replicated.load(Ordering::Acquire) { self.replica(work) } else { None }
    }

    /// The life of this node in which the call was given to a backup, if it ever was.
    pub(crate) fn replicated_in(&self) -> Option<u64> {
        self.replicated(|replica| replica.life())
    }

    /// Whether the call was given to a backup in another life of this node than `life`.
    pub(crate) fn is_of_former_life(&self, life: u64) -> bool {
        self.replicated_in().is_some_and(|then| then != life)
    }

    /// Whether it is of a former life and goes on here, so that the other nodes have to say whose it is.
    pub(crate) fn is_in_doubt(&self, life: u64) -> bool {
        matches!(self.stage(), Stage::New | Stage::Live | Stage::Ended) && self.is_of_former_life(life)
    }

    /// Until when effects are held back.
    pub(super) fn held_until(&self) -> Option<Instant> {
        self.replicated(|replica| replica.held_until())
    }

    /// Lets effects go on if they have waited long enough; whether they had to go unprotected.
    pub(super) fn lose_patience(&self, now: Instant) -> bool {
        self.replicated(|replica| replica.lose_patience(now).then_some(())).is_some()
    }
}

/// How the call is brought back after a panic.
impl CallSlot {
    /// Notes it.
    pub(super) fn set_crash(&self, crash: CrashState) {
        self.shared.lock().crash = crash;
    }

    /// Takes it out.
    pub(super) fn take_crash(&self) -> CrashState {
        std::mem::take(&mut self.shared.lock().crash)
    }

    /// The initial INVITE and its flow, as long as the call has written no checkpoint.
    pub(super) fn fresh_invite(&self) -> Option<(Bytes, sip::Flow)> {
        let CrashState::Invite(bytes, flow) = &self.shared.lock().crash else { return None };
        Some((bytes.clone(), *flow))
    }

    /// Whether nothing is kept of it but the call itself.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        matches!(self.shared.lock().crash, CrashState::Whole(_))
    }

    /// The call as it may be brought back, and when that was written; nothing of one that has not come as far or is over. For whoever
    /// is in no turn of any call and holds no lock.
    pub(crate) fn checkpoint(&self, now: Now) -> Option<(Bytes, Instant)> {
        let is_whole = |shared: &Shared| matches!(shared.crash, CrashState::Whole(_));
        if let Some(mut shared) = Some(self.shared.lock()).filter(|shared| !is_whole(shared)) {
            return shared.crash.checkpoint();
        }
        let turn = self.turn.lock();
        let mut shared = self.shared.lock();
        // It may have taken a turn meanwhile.
        if let CrashState::Whole(written) = shared.crash {
            shared.crash = turn.crash_state(written, now);
        }
        shared.crash.checkpoint()
    }

    /// Forgets what is written down of a call that has been quiet since long: the call itself will do.
    pub(crate) fn let_go(&self, now: Instant) {
        // In a turn it may be anything.
        let Some(_idle) = self.try_turn() else { return };
        let mut shared = self.shared.lock();
        if let CrashState::Checkpoint(_, written) = shared.crash
            && now.since(written) > QUIET
        {
            shared.crash = CrashState::Whole(written);
        }
    }

    /// A turn begins, after which the call may be broken. Answers when its last checkpoint was, if only the call itself is kept.
    pub(super) fn rise(&self, turn: &TurnState) -> Option<Instant> {
        let mut shared = self.shared.lock();
        let CrashState::Whole(written) = shared.crash else { return None };
        shared.crash = turn.crash_state(written, supervise::now());
        Some(written)
    }

    /// A turn has ended, and the call is whole again: what was kept of it is needed no more. What somebody has written down of just this state
    /// meanwhile stays for a while ([`Self::let_go`]).
    pub(super) fn rest(&self, since: Instant) {
        let mut shared = self.shared.lock();
        if !matches!(shared.crash, CrashState::Checkpoint(_, written) if written == since) {
            shared.crash = CrashState::Whole(since);
        }
    }

    /// Whether the call can be brought back, be it as it was a moment ago.
    pub(super) fn is_restorable(&self) -> bool {
        matches!(self.shared.lock().crash, CrashState::Snapshot(..) | CrashState::Checkpoint(..))
    }
}

/// What the call holds.
impl CallSlot {
    /// Notes a channel that was taken; `false` if the call is forgotten already.
    pub(crate) fn took(&self, trunk: &Arc<str>) -> bool {
        let mut shared = self.shared.lock();
        if !shared.is_forgotten {
            shared.channels.push(Arc::clone(trunk));
        }
        !shared.is_forgotten
    }

    /// Whether its call is not over: one that has ended, and waits only for an ACK or a retransmission, has given everything back.
    pub(crate) fn holds_any(&self) -> bool {
        let shared = self.shared.lock();
        shared.media.is_some() || !shared.channels.is_empty()
    }

    /// How many channels of a trunk it holds.
    pub(crate) fn holds(&self, trunk: &str) -> usize {
        self.shared.lock().channels.iter().filter(|held| ***held == *trunk).count()
    }

    /// The trunks and lines of which it holds channels, one entry each.
    pub(crate) fn held(&self) -> SmallVec<[Arc<str>; 2]> {
        self.shared.lock().channels.clone()
    }

    /// Crosses out a channel; `false` if this call holds none of that trunk.
    #[must_use]
    pub(crate) fn gave(&self, trunk: &str) -> bool {
        let mut shared = self.shared.lock();
        let place = shared.channels.iter().position(|held| **held == *trunk);
        place.map(|place| shared.channels.swap_remove(place)).is_some()
    }

    /// Crosses out every channel that is left, for good.
    #[must_use]
    pub(crate) fn gave_all(&self) -> SmallVec<[Arc<str>; 2]> {
        let mut shared = self.shared.lock();
        shared.is_forgotten = true;
        std::mem::take(&mut shared.channels)
    }

    /// Notes that a leg has more reserved of its payer's money; that comes back if the call is forgotten already.
    pub(crate) fn stake(&self, attempt: u32, account: &Name, stake: Stake) -> Option<Stake> {
        let mut shared = self.shared.lock();
        if shared.is_forgotten {
            return Some(stake);
        }
        shared.stakes.add(attempt, account, stake);
        None
    }

    /// Works on what its legs have reserved.
    pub(crate) fn stakes<R>(&self, work: impl FnOnce(&mut Stakes) -> R) -> R {
        work(&mut self.shared.lock().stakes)
    }

    /// Works on its legs that cost somebody money.
    pub(crate) fn unbilled<R>(&self, work: impl FnOnce(&mut Unbilled) -> R) -> R {
        work(&mut self.shared.lock().unbilled)
    }

    /// Its relay session.
    pub(crate) fn media(&self) -> Option<relay::SessionId> {
        self.shared.lock().media
    }

    /// Notes its relay session.
    pub(crate) fn set_media(&self, session: relay::SessionId) {
        self.shared.lock().media = Some(session);
    }

    /// Crosses out its relay session.
    pub(crate) fn take_media(&self) -> Option<relay::SessionId> {
        self.shared.lock().media.take()
    }
}

/// When the call wants to be woken.
impl CallSlot {
    /// Notes it. Answers when the wheel has to ring for that, if it would not in time.
    ///
    /// The wheel is told once: a deadline that has moved back by the time that it rings costs the call nothing.
    #[must_use]
    pub(super) fn wants(&self, deadline: Option<Instant>) -> Option<Instant> {
        let alarm = &mut self.shared.lock().alarm;
        alarm.deadline = deadline;
        let sooner = deadline.filter(|deadline| alarm.armed.is_none_or(|armed| *deadline < armed))?;
        alarm.armed = Some(sooner);
        Some(sooner)
    }

    /// The wheel has rung: whether something is due, or else when to ring again.
    pub(super) fn rung(&self, now: Instant) -> Rung {
        let alarm = &mut self.shared.lock().alarm;
        alarm.armed = alarm.deadline.filter(|deadline| *deadline > now);
        match (alarm.armed, alarm.deadline) {
            (Some(later), _) => Rung::Later(later),
            (None, Some(_)) => Rung::Due,
            (None, None) => Rung::Never,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn what_is_written_of_a_quiet_call_is_let_go_and_of_one_in_its_turn_never() {
        let slot = CallSlot::default();
        let is_written = || matches!(slot.shared.lock().crash, CrashState::Checkpoint(..));
        slot.set_crash(CrashState::Checkpoint(Bytes::from_static(b"state"), at(10)));
        slot.let_go(at(14));
        assert!(is_written(), "it has not been quiet for long");
        let turn = slot.turn();
        slot.let_go(at(15));
        assert!(is_written(), "it may break in this turn");
        drop(turn);
        slot.let_go(at(15));
        assert!(matches!(slot.shared.lock().crash, CrashState::Whole(written) if written == at(10)));
        assert!(slot.checkpoint(supervise::now()).is_none(), "there is no call any more");
        assert!(matches!(slot.shared.lock().crash, CrashState::Nothing));
    }

    #[test]
    fn nothing_more_is_noted_of_a_call_that_is_forgotten_and_what_it_had_is_given_back() {
        let (slot, trunk, account) = (CallSlot::default(), Arc::from("trunk"), Name::from("account"));
        assert!(slot.took(&trunk) && slot.stake(1, &account, Stake::default()).is_none());
        assert_eq!(slot.gave_all().len(), 1);
        assert!(!slot.took(&trunk) && slot.stake(2, &account, Stake::default()).is_some());
        assert_eq!(slot.stakes(Stakes::take_all).len(), 1);
    }

    #[test]
    fn each_stage_is_read_as_it_was_noted() {
        let slot = CallSlot::default();
        assert_eq!(slot.stage(), Stage::New);
        for stage in Stage::ALL {
            slot.set_stage(stage);
            assert_eq!(slot.stage(), stage);
        }
    }

    #[test]
    fn only_so_many_messages_of_peers_wait_and_what_the_call_has_asked_for_always_passes() {
        let slot = CallSlot::default();
        assert!(slot.expect_none_before() && !slot.expect_none_before(), "one is being handled");
        assert_eq!((0..100).filter(|_| slot.expect(true)).count(), 63);
        assert!(slot.expect(false));
        (0..65).for_each(|_| slot.taken());
        assert!(slot.expect_none_before());
    }
}
