//! Detects a call that a vendor has sent back to us through other carriers.
//!
//! No header survives that trip, so only the two numbers identify the call, and a call centre repeats those too. To
//! distinguish the two, a suspected call is delayed. In a loop, the earlier attempt then does not ring and no further
//! call arrives. The first suspicion only changes the vendor, so a false positive loses no call.

use primitives::clock::Instant;
use proto::{AttemptNotice, AttemptStage};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How long after its INVITE an attempt may still come back.
const LOOP_DETECTION_WINDOW: Duration = Duration::from_secs(20);
/// Ringing sooner than this may be the vendor's own, and does not show that the call has arrived.
const MIN_GENUINE_PDD: Duration = Duration::from_secs(1);
/// How long a call is held before it changes the vendor.
pub(crate) const SUSPECTED_LOOP_DELAY_STEP: Duration = Duration::from_secs(1);
/// For how many such steps it is held before it is rejected. That outlasts nearly every real PDD.
const LOOP_STEPS_BEFORE_REJECT: u8 = 7;
/// The part of a step in which the call is certainly still held, although its notice has taken time to arrive.
const GUARANTEED_LOOP_DELAY: Duration = Duration::from_millis(700);
/// For how long after a rejection further returns are rejected at once, so that failover does not multiply them.
const LOOP_FAST_REJECT_WINDOW: Duration = Duration::from_secs(10);
/// For how long two numbers are not held again, once their calls have proved to be independent.
const LOOP_DELAY_EXEMPTION_TIME: Duration = Duration::from_secs(600);
/// The most pairs of numbers and attempts that are tracked, and the most attempts per pair.
const MAX_LOOP_DETECTOR_ENTRIES: usize = 200_000;
const MAX_LOOP_ATTEMPTS_PER_PAIR: usize = 16;

/// What to do with a new call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum LoopVerdict {
    /// Route it, but try the trunks with these hashes last.
    Avoid(SmallVec<[u64; 2]>),
    /// Ask again after [`SUSPECTED_LOOP_DELAY_STEP`].
    Hold,
    Reject,
}

#[derive(Clone, Copy, Debug)]
struct LoopTrackedAttempt {
    notice: AttemptNotice,
    sent: Instant,
    has_rung: bool,
}

/// The unanswered attempts between two numbers.
#[derive(Debug, Default)]
struct NumberPairLoopState {
    pending: SmallVec<[LoopTrackedAttempt; 1]>,
    /// The call that was held last.
    held_call: u64,
    held_until: Instant,
    /// When an attempt last rang or ended.
    progressed: Instant,
    looping_until: Instant,
    independent_until: Instant,
}

#[derive(Debug, Default)]
struct LoopDetectorState {
    pairs: FxHashMap<u64, NumberPairLoopState>,
    /// The key in `pairs` of each attempt.
    attempts: FxHashMap<u64, u64>,
    /// The notices for other nodes; `None` if there are none.
    unsent: Option<Vec<AttemptNotice>>,
    next_sweep: Instant,
}

/// The cluster's unanswered attempts to carriers.
#[derive(Debug, Default)]
pub struct LoopDetector(Mutex<LoopDetectorState>);

impl NumberPairLoopState {
    fn note_suspicion(&mut self, now: Instant, notice: AttemptNotice) {
        if notice.stage() == AttemptStage::Looped {
            self.looping_until = now + LOOP_FAST_REJECT_WINDOW;
        } else if now < self.held_until && self.held_call != notice.attempt {
            self.independent_until = now + LOOP_DELAY_EXEMPTION_TIME;
        } else {
            self.held_call = notice.attempt;
            self.held_until = now + GUARANTEED_LOOP_DELAY;
        }
    }

    fn judge_new_call(&self, now: Instant, customer: u64, steps: u8) -> LoopVerdict {
        let pending = || self.pending.iter().filter(|it| now.since(it.sent) < LOOP_DETECTION_WINDOW);
        let is_second_round = pending().any(|it| it.notice.is_suspected);
        let may_be_cause = |it: &LoopTrackedAttempt| {
            (is_second_round || it.notice.customer == customer)
                && (!it.has_rung || now.since(it.sent) < MIN_GENUINE_PDD)
        };
        let is_suspected = now >= self.independent_until
            && match steps {
                0 => now < self.held_until || pending().any(may_be_cause),
                _ => now.since(self.progressed) >= SUSPECTED_LOOP_DELAY_STEP * u32::from(steps),
            };
        if (now < self.looping_until && pending().next().is_some())
            || (is_suspected && steps >= LOOP_STEPS_BEFORE_REJECT)
        {
            LoopVerdict::Reject
        } else if is_suspected && (steps == 0 || is_second_round) {
            LoopVerdict::Hold
        } else {
            LoopVerdict::Avoid(
                pending()
                    .filter(|it| is_suspected || it.notice.customer != customer)
                    .map(|it| it.notice.trunk)
                    .collect(),
            )
        }
    }
}

impl LoopDetectorState {
    /// Returns whether the notice concerns a tracked attempt.
    fn apply_notice(&mut self, now: Instant, notice: AttemptNotice) -> bool {
        if notice.stage() == AttemptStage::Sent {
            self.remove_expired(now);
            let has_room = self.pairs.len().max(self.attempts.len()) < MAX_LOOP_DETECTOR_ENTRIES;
            let pair = has_room.then(|| self.pairs.entry(notice.numbers).or_default());
            let Some(pair) = pair.filter(|pair| pair.pending.len() < MAX_LOOP_ATTEMPTS_PER_PAIR) else { return false };
            pair.pending.push(LoopTrackedAttempt { notice, sent: now, has_rung: false });
            self.attempts.insert(notice.attempt, notice.numbers);
            return true;
        }
        if matches!(notice.stage(), AttemptStage::Held | AttemptStage::Looped) {
            return self.pairs.get_mut(&notice.numbers).map(|pair| pair.note_suspicion(now, notice)).is_some();
        }
        let Some(pair) = self.attempts.get(&notice.attempt).and_then(|key| self.pairs.get_mut(key)) else {
            return false;
        };
        let Some(at) = pair.pending.iter().position(|it| it.notice.attempt == notice.attempt) else { return false };
        if notice.stage() == AttemptStage::Ringing && now.since(pair.pending[at].sent) < MIN_GENUINE_PDD {
            pair.pending[at].has_rung = true;
        } else {
            pair.pending.remove(at);
            pair.progressed = now;
            self.attempts.remove(&notice.attempt);
        }
        true
    }

    fn remove_expired(&mut self, now: Instant) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + LOOP_DETECTION_WINDOW / 4;
        self.pairs.retain(|_, pair| {
            while pair.pending.first().is_some_and(|it| now.since(it.sent) >= LOOP_DETECTION_WINDOW) {
                self.attempts.remove(&pair.pending.remove(0).notice.attempt);
            }
            !pair.pending.is_empty() || now < pair.looping_until.max(pair.independent_until)
        });
    }
}

impl LoopDetector {
    fn lock(&self) -> MutexGuard<'_, LoopDetectorState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the stage of one of this node's attempts.
    pub(crate) fn note_attempt_stage(&self, now: Instant, notice: AttemptNotice) {
        let mut state = self.lock();
        if state.apply_notice(now, notice)
            && let Some(unsent) = state.unsent.as_mut().filter(|it| it.len() < MAX_LOOP_DETECTOR_ENTRIES)
        {
            unsent.push(notice);
        }
    }

    /// Applies another node's notices.
    pub fn apply_remote_notices(&self, now: Instant, notices: &[AttemptNotice]) {
        let mut state = self.lock();
        notices.iter().for_each(|notice| _ = state.apply_notice(now, *notice));
    }

    /// Takes the notices for the other nodes. Further ones are kept only if the node `has_peers`.
    pub fn take_unsent_notices(&self, has_peers: bool) -> Vec<AttemptNotice> {
        std::mem::replace(&mut self.lock().unsent, has_peers.then(Vec::new)).unwrap_or_default()
    }

    /// Judges a new `call`, which has been held for `steps` so far.
    pub(crate) fn check_new_call(&self, now: Instant, call: AttemptNotice, steps: u8) -> LoopVerdict {
        let verdict = self.lock().pairs.get(&call.numbers).map(|pair| pair.judge_new_call(now, call.customer, steps));
        match verdict {
            Some(LoopVerdict::Hold) => {
                self.note_attempt_stage(now, AttemptNotice { stage: AttemptStage::Held.into(), ..call })
            }
            Some(LoopVerdict::Reject) => {
                self.note_attempt_stage(now, AttemptNotice { stage: AttemptStage::Looped.into(), ..call })
            }
            Some(LoopVerdict::Avoid(_)) | None => {}
        }
        verdict.unwrap_or(LoopVerdict::Avoid(SmallVec::new()))
    }
}
