//! Turns the passing of time, and news of the former node, into the inputs of a postponed call.
//!
//! No timeout tells a partition from a dead site, so none of these timeouts moves or ends a call that its former node
//! may still serve. The exception is the duration limit, which ends the call on either node.

use crate::claim::MAX_UNANSWERED_TAKEOVER_AGE;
use crate::input::Input;
use crate::state::State;
use primitives::clock::Instant;
use std::time::Duration;

/// How long the parties are searched for, and channels and ports are held.
pub const TAKEOVER_PARTY_SEARCH_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a call with a tied party or a link still waits once its node is down, whose kernel may forward its audio.
const NODE_DOWN_TAKEOVER_GRACE: Duration = Duration::from_secs(5);
/// How long an unanswered call waits for a party behind NAT, which needs longer to fail over to another site.
const UNANSWERED_NAT_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(32);
/// Up to this time after a failure, the parties are not asked whether they have left. That would add a round trip to
/// the silence of every call of a dead site.
const TAKEOVER_WITHOUT_ASKING_WINDOW: Duration = Duration::from_secs(3);

/// The facts about a postponed call that its timeouts depend on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Postponement {
    /// When this node got the checkpoint.
    pub since: Instant,
    /// When the call was last known to be up.
    pub alive: Instant,
    /// When the call was answered, if it was.
    pub answered: Option<Instant>,
    /// When it reaches its duration limit, if it has one.
    pub limit: Option<Instant>,
    /// A party may be reachable only through the former node.
    pub has_tied_party: bool,
    /// The call shares its conversation with others.
    pub is_linked: bool,
    /// The caller had no dialog, so a callee that has answered since cannot be found.
    pub lacks_dialog: bool,
}

/// What a former node that is a member again says about a call.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FormerNodeReport {
    /// It still has the call in memory, or has seen it end.
    pub has_call: bool,
    /// The duration in its undecided CDR, or zero.
    pub duration: Duration,
}

impl Postponement {
    /// Whether the parties are still searched for.
    #[must_use]
    pub fn is_recent(&self, now: Instant) -> bool {
        now.since(self.since) < TAKEOVER_PARTY_SEARCH_TIMEOUT
    }

    /// The timeout that has expired, if any.
    #[must_use]
    pub fn expired_timeout(&self, now: Instant) -> Option<Input> {
        if self.answered.is_some() {
            return (!self.is_recent(now)).then_some(Input::SearchExpired);
        }
        let timeout = if self.has_tied_party { UNANSWERED_NAT_TAKEOVER_TIMEOUT } else { MAX_UNANSWERED_TAKEOVER_AGE };
        (now.since(self.alive) > timeout).then_some(Input::SetupExpired)
    }

    /// Whether the parties must be asked before a takeover. Taking over a call that has ended would bill it only until
    /// its node was last heard.
    #[must_use]
    pub fn needs_asking(&self, now: Instant) -> bool {
        self.answered.is_none() || self.has_tied_party || now.since(self.alive) >= TAKEOVER_WITHOUT_ASKING_WINDOW
    }

    /// The input while the former node is fenced. `down_since` is when its SIP port was found closed.
    #[must_use]
    pub fn input_while_fenced(&self, state: State, now: Instant, down_since: Option<Instant>) -> Input {
        if self.limit.is_some_and(|limit| now >= limit + NODE_DOWN_TAKEOVER_GRACE) {
            return Input::DurationLimit;
        }
        let Some(down_since) = down_since else { return Input::Leased };
        let is_held_up = state == State::Searching && (self.has_tied_party || self.is_linked);
        if is_held_up && now.since(down_since) < NODE_DOWN_TAKEOVER_GRACE { Input::Leased } else { Input::FormerGone }
    }

    /// The input for the report of a former node that is back. A removed node reports nothing.
    pub fn input_for_report(&mut self, state: State, now: Instant, report: FormerNodeReport) -> Input {
        if report.has_call {
            return Input::FormerHasCall;
        }
        let is_beyond_takeover = matches!(state, State::PartiesGone | State::SetupOutdated)
            || (self.answered.is_none() && self.lacks_dialog);
        if is_beyond_takeover && !report.duration.is_zero() {
            return Input::FormerHasCdr;
        }
        if let Some(answered) = self.answered {
            self.alive = self.alive.max(now.min(answered + report.duration));
        }
        // A call that continued after so long a silence would be billed for it.
        if now.since(self.alive.max(self.since)) > TAKEOVER_PARTY_SEARCH_TIMEOUT {
            Input::FormerLostCallLongAgo
        } else {
            Input::FormerLostCall
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn answered_call() -> Postponement {
        Postponement {
            since: at(101),
            alive: at(100),
            answered: Some(at(40)),
            limit: Some(at(1_000)),
            has_tied_party: true,
            is_linked: false,
            lacks_dialog: false,
        }
    }

    #[test]
    fn silent_node_keeps_its_call_until_the_duration_limit() {
        let call = answered_call();
        assert_eq!(call.input_while_fenced(State::Searching, at(1_004), None), Input::Leased);
        assert_eq!(call.input_while_fenced(State::Waiting, at(1_005), None), Input::DurationLimit);
    }

    #[test]
    fn closed_port_moves_a_tied_party_after_the_grace_period() {
        let call = answered_call();
        assert_eq!(call.input_while_fenced(State::Searching, at(106), Some(at(102))), Input::Leased);
        assert_eq!(call.input_while_fenced(State::Searching, at(107), Some(at(102))), Input::FormerGone);
        let untied = Postponement { has_tied_party: false, ..call };
        assert_eq!(untied.input_while_fenced(State::Searching, at(102), Some(at(102))), Input::FormerGone);
    }

    #[test]
    fn setup_waits_longer_for_a_party_behind_nat() {
        let tied = Postponement { answered: None, ..answered_call() };
        assert_eq!(tied.expired_timeout(at(132)), None);
        assert_eq!(tied.expired_timeout(at(133)), Some(Input::SetupExpired));
        assert_eq!(Postponement { has_tied_party: false, ..tied }.expired_timeout(at(107)), Some(Input::SetupExpired));
        assert_eq!(answered_call().expired_timeout(at(191)), Some(Input::SearchExpired));
    }

    #[test]
    fn silence_counts_from_the_time_that_a_restarted_node_reports() {
        let report = |seconds| FormerNodeReport { has_call: false, duration: Duration::from_secs(seconds) };
        let mut call = answered_call();
        assert_eq!(call.input_for_report(State::Waiting, at(300), report(60)), Input::FormerLostCallLongAgo);
        assert_eq!(call.input_for_report(State::Waiting, at(300), report(250)), Input::FormerLostCall);
        assert_eq!(call.alive, at(290));
        assert_eq!(call.input_for_report(State::PartiesGone, at(300), report(250)), Input::FormerHasCdr);
    }
}
