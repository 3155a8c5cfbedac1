//! Our registration with a carrier (RFC 3261 §10.2), as a state machine that decides what to send and when. The caller
//! builds the REGISTER, keeps Call-ID, CSeq and the challenge, and reports the result.

use crate::rng::SplitMix;
use primitives::backoff::Backoff;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// The delay before retrying after the first failed registration. It doubles with each further failure.
pub const INITIAL_REGISTRATION_BACKOFF: Duration = Duration::from_secs(10);
/// The longest delay between retries of a failed registration.
pub const MAX_REGISTRATION_BACKOFF: Duration = Duration::from_secs(600);
/// The most digest challenges that are answered in one registration attempt. A registrar that challenges more often
/// does not accept the credentials.
pub const MAX_REGISTRATION_CHALLENGES: u8 = 2;
/// Longest expiry that a 423 may ask for, in seconds.
pub const MAX_EXPIRES_SECONDS: u32 = 86_400;

/// An action for the state machine's host to execute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Send a REGISTER in a new transaction with a greater CSeq, and report how it ended.
    Register {
        /// The expiry to request, in seconds; 0 removes our binding.
        expires: u32,
        /// Whether to answer the last response's challenge. Otherwise send any credentials already known to be
        /// required.
        challenged: bool,
    },
    /// The registration state has changed, for metrics and logs.
    Changed {
        /// Whether we are now registered with the carrier, so that it can send us calls.
        registered: bool,
    },
}

/// How a REGISTER ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RegisterOutcome {
    /// 2xx. `expires` is the expiry granted to our Contact, in seconds; `None` if the response specifies none.
    Accepted {
        /// Granted seconds.
        expires: Option<u32>,
    },
    /// 401 or 407 with a challenge that we can answer.
    Challenged,
    /// 423 with its Min-Expires.
    TooBrief {
        /// The registrar's minimum expiry, in seconds.
        min_expires: u32,
    },
    /// Any other final response.
    Refused {
        /// The response's Retry-After.
        retry_after: Option<Duration>,
    },
    /// No response, or nothing could be sent.
    Silence,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RegistrationPhase {
    /// Idle until this time.
    Waiting(Instant),
    /// A REGISTER is under way.
    Trying,
    /// Like `Trying`, but unregister afterwards, since REGISTERs must not overlap (RFC 3261 §10.2).
    LeavingSoon,
    /// The last REGISTER, with an expiry of 0, is under way.
    Leaving,
    /// The terminal state.
    Stopped,
}

/// One outbound registration.
#[derive(Clone, Debug)]
pub struct Registration {
    wanted: u32,
    /// The expiry to request; more than `wanted` after a 423.
    expires: u32,
    phase: RegistrationPhase,
    /// Until when the registrar holds our binding.
    registered_until: Option<Instant>,
    challenges: u8,
    failures: u32,
    seed: SplitMix,
    effects: VecDeque<Effect>,
}

impl Registration {
    /// A registration with expiry `expires`. `seed` jitters the first REGISTER within a second, so that a restart does
    /// not send a thousand at once.
    #[must_use]
    pub fn new(expires: u32, now: Instant, seed: u64) -> Self {
        let mut seed = SplitMix(seed);
        let first = now + Duration::from_millis(seed.below(1000));
        Self {
            wanted: expires,
            expires,
            phase: RegistrationPhase::Waiting(first),
            registered_until: None,
            challenges: 0,
            failures: 0,
            seed,
            effects: VecDeque::new(),
        }
    }

    /// True if the registrar holds our binding.
    #[must_use]
    pub fn is_registered(&self, now: Instant) -> bool {
        self.registered_until.is_some_and(|until| now < until)
    }

    /// The number of consecutive failed registration attempts.
    #[must_use]
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Whether the registration has stopped and no REGISTER is outstanding.
    #[must_use]
    pub const fn is_stopped(&self) -> bool {
        matches!(self.phase, RegistrationPhase::Stopped)
    }

    /// Handles the result of the outstanding REGISTER. An unexpected one is ignored.
    pub fn handle_answer(&mut self, now: Instant, answer: RegisterOutcome) {
        match self.phase {
            RegistrationPhase::Trying => self.answered(now, answer),
            RegistrationPhase::LeavingSoon => self.leave(),
            RegistrationPhase::Leaving => self.left(answer),
            RegistrationPhase::Waiting(_) | RegistrationPhase::Stopped => {}
        }
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.registered_until.is_some_and(|until| until <= now) {
            self.become_registered(None);
        }
        if let RegistrationPhase::Waiting(at) = self.phase
            && at <= now
        {
            self.challenges = 0;
            self.send(false);
        }
    }

    /// When [`Registration::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let next = match self.phase {
            RegistrationPhase::Waiting(at) => Some(at),
            RegistrationPhase::Trying
            | RegistrationPhase::LeavingSoon
            | RegistrationPhase::Leaving
            | RegistrationPhase::Stopped => None,
        };
        next.into_iter().chain(self.registered_until).min()
    }

    /// Returns the next pending effect, if any.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Re-registers by `at`, because our contact address changed or the carrier may have lost our binding.
    pub fn refresh(&mut self, at: Instant) {
        if let RegistrationPhase::Waiting(due) = self.phase {
            self.phase = RegistrationPhase::Waiting(due.min(at));
        }
    }

    /// Stops the registration, and removes our binding if the registrar may hold one.
    pub fn stop(&mut self) {
        match self.phase {
            RegistrationPhase::Waiting(_) if self.registered_until.is_some() => self.leave(),
            RegistrationPhase::Waiting(_) => self.phase = RegistrationPhase::Stopped,
            RegistrationPhase::Trying => self.phase = RegistrationPhase::LeavingSoon,
            RegistrationPhase::LeavingSoon | RegistrationPhase::Leaving | RegistrationPhase::Stopped => {}
        }
        self.become_registered(None);
    }

    fn answered(&mut self, now: Instant, answer: RegisterOutcome) {
        match answer {
            RegisterOutcome::Accepted { expires: Some(0) } => self.failed(now, None),
            RegisterOutcome::Accepted { expires } => {
                let granted = expires.unwrap_or(self.expires).min(MAX_EXPIRES_SECONDS);
                self.failures = 0;
                self.become_registered(Some(now + Duration::from_secs(u64::from(granted))));
                self.phase = RegistrationPhase::Waiting(now + self.refresh_after(granted));
            }
            RegisterOutcome::Challenged if self.challenges < MAX_REGISTRATION_CHALLENGES => {
                self.challenges += 1;
                self.send(true);
            }
            // Retry only with a strictly longer expiry, or the exchange could loop forever.
            RegisterOutcome::TooBrief { min_expires }
                if min_expires > self.expires && min_expires <= MAX_EXPIRES_SECONDS =>
            {
                self.expires = min_expires;
                self.send(false);
            }
            RegisterOutcome::Refused { retry_after } => self.failed(now, retry_after),
            RegisterOutcome::Challenged | RegisterOutcome::TooBrief { .. } | RegisterOutcome::Silence => {
                self.failed(now, None)
            }
        }
    }

    fn leave(&mut self) {
        self.phase = RegistrationPhase::Leaving;
        self.challenges = 0;
        self.effects.push_back(Effect::Register { expires: 0, challenged: false });
    }

    fn left(&mut self, answer: RegisterOutcome) {
        if answer == RegisterOutcome::Challenged && self.challenges < MAX_REGISTRATION_CHALLENGES {
            self.challenges += 1;
            self.effects.push_back(Effect::Register { expires: 0, challenged: true });
        } else {
            self.phase = RegistrationPhase::Stopped;
        }
    }

    fn send(&mut self, challenged: bool) {
        self.phase = RegistrationPhase::Trying;
        self.effects.push_back(Effect::Register { expires: self.expires, challenged });
    }

    /// Schedules a retry after a failed registration, with a delay that doubles on each failure. An existing binding at
    /// the registrar remains valid until it expires.
    fn failed(&mut self, now: Instant, retry_after: Option<Duration>) {
        self.failures = self.failures.saturating_add(1);
        self.expires = self.wanted;
        let pause = self.share(
            Backoff::new(INITIAL_REGISTRATION_BACKOFF, MAX_REGISTRATION_BACKOFF).delay_after(self.failures),
            50,
            100,
        );
        self.phase =
            RegistrationPhase::Waiting(now + pause.max(retry_after.unwrap_or_default().min(MAX_REGISTRATION_BACKOFF)));
    }

    /// The delay before a registration is refreshed: a random 50 to 90 % of its expiry, so that many registrations do
    /// not refresh at once.
    fn refresh_after(&mut self, granted: u32) -> Duration {
        self.share(Duration::from_secs(u64::from(granted)), 50, 90).max(Duration::from_secs(1))
    }

    /// A random `least` to `most` percent of `whole`.
    fn share(&mut self, whole: Duration, least: u32, most: u32) -> Duration {
        let extra = u32::try_from(self.seed.below(u64::from(most - least + 1))).unwrap_or(0);
        whole * (least + extra) / 100
    }

    fn become_registered(&mut self, until: Option<Instant>) {
        let before = std::mem::replace(&mut self.registered_until, until).is_some();
        if before != until.is_some() {
            self.effects.push_back(Effect::Changed { registered: until.is_some() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ZERO: Instant = Instant::ORIGIN;

    fn effects(machine: &mut Registration) -> Vec<Effect> {
        std::iter::from_fn(|| machine.poll_effect()).collect()
    }

    /// A machine whose first REGISTER has just been sent.
    fn trying(seed: u64) -> (Registration, Instant) {
        let mut machine = Registration::new(300, ZERO, seed);
        let now = machine.poll_timeout().unwrap();
        machine.handle_timeout(now);
        assert_eq!(effects(&mut machine), [Effect::Register { expires: 300, challenged: false }]);
        (machine, now)
    }

    fn registered(seed: u64) -> (Registration, Instant) {
        let (mut machine, now) = trying(seed);
        machine.handle_answer(now, RegisterOutcome::Accepted { expires: Some(300) });
        assert_eq!(effects(&mut machine), [Effect::Changed { registered: true }]);
        (machine, now)
    }

    #[test]
    fn a_challenge_is_answered_but_not_for_ever() {
        let (mut machine, now) = trying(1);
        for _ in 0..MAX_REGISTRATION_CHALLENGES {
            machine.handle_answer(now, RegisterOutcome::Challenged);
            assert_eq!(effects(&mut machine), [Effect::Register { expires: 300, challenged: true }]);
        }
        machine.handle_answer(now, RegisterOutcome::Challenged);
        assert_eq!((effects(&mut machine), machine.failures()), (vec![], 1));
    }

    #[test]
    fn the_binding_is_refreshed_between_half_and_nine_tenths_of_what_was_granted() {
        for seed in 0..200 {
            let (mut machine, now) = trying(seed);
            machine.handle_answer(now, RegisterOutcome::Accepted { expires: Some(100) });
            let pause = machine.poll_timeout().unwrap() - now;
            assert!((50..=90).contains(&pause.as_secs()), "{pause:?}");
        }
    }

    #[test]
    fn a_423_is_retried_with_its_min_expires() {
        let (mut machine, now) = trying(1);
        machine.handle_answer(now, RegisterOutcome::TooBrief { min_expires: 1800 });
        assert_eq!(effects(&mut machine), [Effect::Register { expires: 1800, challenged: false }]);
        machine.handle_answer(now, RegisterOutcome::TooBrief { min_expires: 1800 });
        assert_eq!((effects(&mut machine), machine.failures()), (vec![], 1), "the same again is a fault of theirs");
    }

    #[test]
    fn failures_back_off_and_the_binding_lives_until_it_expires() {
        let (mut machine, now) = registered(3);
        let due = machine.poll_timeout().unwrap();
        machine.handle_timeout(due);
        machine.handle_answer(due, RegisterOutcome::Silence);
        assert!(machine.is_registered(due));
        let expiry = now + Duration::from_secs(300);
        assert_eq!(effects(&mut machine), [Effect::Register { expires: 300, challenged: false }]);
        while machine.is_registered(machine.poll_timeout().unwrap()) {
            let due = machine.poll_timeout().unwrap();
            machine.handle_timeout(due);
            machine.handle_answer(due, RegisterOutcome::Silence);
        }
        machine.handle_timeout(expiry);
        assert!(effects(&mut machine).contains(&Effect::Changed { registered: false }));
        assert!(!machine.is_registered(expiry));
    }

    #[test]
    fn retry_after_is_respected() {
        let (mut machine, now) = trying(1);
        machine.handle_answer(now, RegisterOutcome::Refused { retry_after: Some(Duration::from_secs(120)) });
        assert_eq!(machine.poll_timeout(), Some(now + Duration::from_secs(120)));
    }

    #[test]
    fn stopping_removes_the_binding() {
        let (mut machine, now) = registered(1);
        machine.stop();
        let sent = effects(&mut machine);
        assert!(sent.contains(&Effect::Register { expires: 0, challenged: false }) && !machine.is_stopped());
        machine.handle_answer(now, RegisterOutcome::Challenged);
        assert_eq!(effects(&mut machine), [Effect::Register { expires: 0, challenged: true }]);
        machine.handle_answer(now, RegisterOutcome::Accepted { expires: None });
        assert!(machine.is_stopped() && machine.poll_timeout().is_none());
        let mut never = Registration::new(300, ZERO, 1);
        never.stop();
        assert!(never.is_stopped() && effects(&mut never).is_empty(), "what was never sent needs no end");
    }

    #[test]
    fn stopping_waits_for_the_register_under_way() {
        let (mut machine, now) = trying(1);
        machine.stop();
        assert!(effects(&mut machine).is_empty() && !machine.is_stopped());
        machine.handle_answer(now, RegisterOutcome::Accepted { expires: None });
        assert_eq!(effects(&mut machine), [Effect::Register { expires: 0, challenged: false }]);
        machine.handle_answer(now, RegisterOutcome::Silence);
        assert!(machine.is_stopped());
    }

    proptest! {
        #[test]
        fn registration_always_retries_and_never_without_a_delay(seed: u64, answers in prop::collection::vec(0..6u8, 0..100)) {
            let mut machine = Registration::new(300, ZERO, seed);
            let mut now = ZERO;
            let mut under_way = false;
            for answer in answers {
                if !under_way {
                    now = machine.poll_timeout().expect("something is always due while nothing is under way").max(now);
                    machine.handle_timeout(now);
                }
                let answer = match answer {
                    0 => RegisterOutcome::Accepted { expires: Some(60) },
                    1 => RegisterOutcome::Accepted { expires: Some(0) },
                    2 => RegisterOutcome::Challenged,
                    3 => RegisterOutcome::TooBrief { min_expires: 600 },
                    4 => RegisterOutcome::Refused { retry_after: None },
                    _ => RegisterOutcome::Silence,
                };
                let sent = |effects: Vec<Effect>| effects.iter().filter(|e| matches!(e, Effect::Register { .. })).count();
                under_way |= sent(effects(&mut machine)) > 0;
                machine.handle_answer(now, answer);
                let more = sent(effects(&mut machine));
                prop_assert!(more <= 1 && (more == 0 || under_way));
                under_way = more > 0;
                prop_assert!(under_way || machine.poll_timeout().is_some_and(|next| next > now));
            }
        }
    }
}
