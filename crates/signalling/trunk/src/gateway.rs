//! The health of one gateway, from OPTIONS pings and call outcomes. It only schedules pings and sends nothing itself.
//!
//! A gateway without pings is judged by its calls alone. After consecutive failures it still counts as up, since
//! nothing else would detect its recovery, but others are tried first and an occasional call probes it. A 503 with
//! Retry-After pauses any gateway (RFC 3261 §21.5.4).

mod set;

pub use set::GatewaySet;

use crate::rng::SplitMix;
use primitives::backoff::Backoff;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// Consecutive failures after which a gateway is taken out of service.
pub const GATEWAY_FAILURE_THRESHOLD: u32 = 3;
/// Timeout for a ping's response.
pub const PING_TIMEOUT: Duration = Duration::from_secs(4);
/// Delay of the ping after a first failure, to distinguish a lost packet from a failed gateway.
pub const GATEWAY_RECHECK_DELAY: Duration = Duration::from_secs(1);
/// Maximum ping interval for a gateway that is down.
pub const MAX_GATEWAY_PING_BACKOFF: Duration = Duration::from_secs(60);
/// Interval between probe calls to a failed gateway without pings.
pub const PROBE_CALL_INTERVAL: Duration = Duration::from_secs(30);
/// The longest Retry-After that is honoured.
pub const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);

/// A gateway's health.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum GatewayState {
    /// No ping or call has completed yet. Calls may use the gateway.
    Unknown,
    /// The gateway responds.
    Up,
    /// The gateway has failed [`GATEWAY_FAILURE_THRESHOLD`] times in a row.
    Down,
}

/// An action for the state machine's host to execute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Send an OPTIONS outside a dialog and report its answer.
    Ping,
    /// The state has changed, for metrics and logs.
    Changed(GatewayState),
}

/// The outcome of a call attempt or ping, as it bears on gateway health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GatewayRequestOutcome {
    /// Any response except 503, which shows that the gateway is alive.
    Response,
    /// A 503, with its Retry-After.
    Unavailable {
        /// How long the gateway asks not to be sent further requests.
        retry_after: Option<Duration>,
    },
    /// No response, or nothing could be sent.
    Silence,
}

impl GatewayRequestOutcome {
    /// The outcome for a response with this status code.
    #[must_use]
    pub const fn of(code: u16, retry_after: Option<Duration>) -> Self {
        if code == 503 { Self::Unavailable { retry_after } } else { Self::Response }
    }
}

/// One gateway of a trunk.
#[derive(Clone, Debug)]
pub struct Gateway {
    row: schema::Gateway,
    state: GatewayState,
    has_responded: bool,
    /// The number of consecutive failed pings and call attempts.
    failures: u32,
    /// The time at which the outstanding OPTIONS ping counts as unanswered.
    ping_lost_at: Option<Instant>,
    next_ping: Option<Instant>,
    paused_until: Option<Instant>,
    /// For a failed gateway without pings: other gateways are preferred until this time.
    spared_until: Option<Instant>,
    effects: VecDeque<Effect>,
}

impl Gateway {
    /// A gateway in unknown state. `seed` jitters the first ping within a second, so that a restart does not ping a
    /// thousand gateways at once.
    #[must_use]
    pub fn new(row: schema::Gateway, now: Instant, seed: u64) -> Self {
        let spread = Duration::from_millis(SplitMix(seed).below(1000));
        let pings = row.ping_seconds > 0;
        Self {
            state: if pings { GatewayState::Unknown } else { GatewayState::Up },
            next_ping: pings.then_some(now + spread),
            row,
            has_responded: false,
            failures: 0,
            ping_lost_at: None,
            paused_until: None,
            spared_until: None,
            effects: VecDeque::new(),
        }
    }

    /// The gateway's configuration row.
    #[must_use]
    pub const fn row(&self) -> &schema::Gateway {
        &self.row
    }

    /// The gateway's health.
    #[must_use]
    pub const fn state(&self) -> GatewayState {
        self.state
    }

    /// Whether the gateway has responded to a ping or call. Without pings, it counts as up even before that.
    #[must_use]
    pub const fn has_responded(&self) -> bool {
        self.has_responded
    }

    /// Whether calls should use the gateway: it is neither down nor paused.
    #[must_use]
    pub fn is_usable(&self, now: Instant) -> bool {
        let is_over = |pause: Option<Instant>| pause.is_none_or(|until| until <= now);
        self.state != GatewayState::Down && is_over(self.paused_until) && is_over(self.spared_until)
    }

    /// Records that a call is about to use the gateway. If the gateway is down and this call tests whether it has
    /// recovered, other calls keep avoiding it.
    fn handle_trial(&mut self, now: Instant) {
        if self.spared_until.is_some() {
            self.spared_until = Some(now + PROBE_CALL_INTERVAL);
        }
    }

    /// Handles a ping's response or send failure. A late response still shows that the gateway is alive.
    pub fn handle_ping(&mut self, now: Instant, outcome: GatewayRequestOutcome) {
        let expected = self.ping_lost_at.take().is_some();
        match outcome {
            GatewayRequestOutcome::Response => self.succeed(now),
            GatewayRequestOutcome::Unavailable { .. } | GatewayRequestOutcome::Silence if expected => {
                self.ping_failed(now)
            }
            GatewayRequestOutcome::Unavailable { .. } | GatewayRequestOutcome::Silence => {}
        }
    }

    /// Updates the gateway's health from the outcome of a call attempt. A failure can bring the next OPTIONS ping
    /// forward but never postpones it, because a stream of failing calls would otherwise prevent all pings.
    pub fn handle_call(&mut self, now: Instant, outcome: GatewayRequestOutcome) {
        self.has_responded |= outcome != GatewayRequestOutcome::Silence;
        if let GatewayRequestOutcome::Unavailable { retry_after: Some(pause) } = outcome {
            self.paused_until = Some(now + pause.min(MAX_RETRY_AFTER));
        }
        match outcome {
            GatewayRequestOutcome::Response => self.succeed(now),
            // Without Retry-After a 503 may concern one destination (RFC 3261 §21.5.4): the next ping decides.
            GatewayRequestOutcome::Unavailable { retry_after: None } if self.state != GatewayState::Down => {
                self.next_ping = self.next_ping.map(|planned| planned.min(now + GATEWAY_RECHECK_DELAY));
            }
            GatewayRequestOutcome::Unavailable { .. } | GatewayRequestOutcome::Silence
                if self.row.ping_seconds > 0 && self.state != GatewayState::Down =>
            {
                self.fail();
                self.next_ping = self.next_ping.map(|planned| planned.min(now + GATEWAY_RECHECK_DELAY));
            }
            GatewayRequestOutcome::Silence if self.row.ping_seconds == 0 => {
                self.failures = self.failures.saturating_add(1);
                if self.failures >= GATEWAY_FAILURE_THRESHOLD {
                    self.spared_until = Some(now + PROBE_CALL_INTERVAL);
                }
            }
            GatewayRequestOutcome::Unavailable { .. } | GatewayRequestOutcome::Silence => {}
        }
    }

    /// Handles due timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.ping_lost_at.is_some_and(|at| at <= now) {
            self.ping_lost_at = None;
            self.ping_failed(now);
        }
        if self.next_ping.is_some_and(|at| at <= now) && self.ping_lost_at.is_none() {
            self.effects.push_back(Effect::Ping);
            let timeout = PING_TIMEOUT.min(self.interval());
            self.ping_lost_at = Some(now + timeout);
            self.next_ping = Some(now + self.interval());
        }
    }

    /// When [`Gateway::handle_timeout`] is due; `None` for a gateway without pings.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        // While a ping is out, nothing else is due before it is answered or lost.
        self.ping_lost_at.or(self.next_ping)
    }

    /// Returns the next pending effect, if any.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Applies changed settings of the same gateway, such as its priority or ping interval, and keeps its health state.
    fn replace_row(&mut self, row: schema::Gateway, now: Instant) {
        if self.row.ping_seconds != row.ping_seconds {
            self.next_ping = (row.ping_seconds > 0).then_some(now);
            self.ping_lost_at = None;
            self.spared_until = None;
            if row.ping_seconds == 0 {
                self.failures = 0;
                self.become_state(GatewayState::Up);
            }
        }
        self.row = row;
    }

    fn succeed(&mut self, now: Instant) {
        self.has_responded = true;
        self.failures = 0;
        self.spared_until = None;
        self.become_state(GatewayState::Up);
        self.next_ping = self.next_ping.map(|_| now + self.interval());
    }

    fn fail(&mut self) {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= GATEWAY_FAILURE_THRESHOLD {
            self.become_state(GatewayState::Down);
        }
    }

    fn ping_failed(&mut self, now: Instant) {
        self.fail();
        self.next_ping = self.next_ping.map(|_| now + self.backoff());
    }

    /// The pause before the next ping after a failure: short until the gateway counts as down, then doubling.
    fn backoff(&self) -> Duration {
        match self.failures.checked_sub(GATEWAY_FAILURE_THRESHOLD) {
            None => GATEWAY_RECHECK_DELAY.min(self.interval()),
            Some(doublings) => {
                Backoff::new(self.interval(), MAX_GATEWAY_PING_BACKOFF.max(self.interval())).delay_after(doublings + 1)
            }
        }
    }

    fn interval(&self) -> Duration {
        Duration::from_secs(u64::from(self.row.ping_seconds.max(1)))
    }

    fn become_state(&mut self, state: GatewayState) {
        if std::mem::replace(&mut self.state, state) != state {
            self.effects.push_back(Effect::Changed(state));
        }
    }
}

#[cfg(test)]
mod tests;
