//! Decides whether a node has lost its uplink: its SIP peers answer other nodes, but not this one. A node judges its
//! SIP ports and its media ports separately.
//!
//! Silence alone proves nothing, because the node may be idle or the carrier may be down. It only starts a check, in
//! which the node sends OPTIONS to its peers. If none answers, the check is repeated while other nodes probe the same
//! peers. An outage of a peer looks the same from every node, so it never counts.

use primitives::clock::Instant;
use std::time::Duration;

/// The least that a check waits for answers: two transmissions of an OPTIONS over UDP.
pub const MIN_UPLINK_CHECK_WAIT: Duration = Duration::from_millis(600);
/// The timeout of a probe: three transmissions of an OPTIONS over UDP (RFC 3261 §17.1.2.2).
pub const UPLINK_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The period without SIP or media after which a node with [`UplinkLossImpact::Calls`] probes its peers to check its
/// uplink.
pub const SILENCE_BEFORE_UPLINK_CHECK: Duration = Duration::from_millis(1200);
/// The period without SIP or media after which a node with [`UplinkLossImpact::Standby`] probes its peers to check its
/// uplink.
const STANDBY_UPLINK_SILENCE_THRESHOLD: Duration = Duration::from_secs(15);
/// The pause after an uplink check that found no fault on this node. It limits the OPTIONS that an idle node sends.
const UPLINK_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Pause between checks while the uplink counts as lost.
const LOST_UPLINK_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The number of consecutive uplink checks in which only other nodes must get responses before this node's uplink
/// counts as lost. One is not enough: a peer may recover in the middle of a check.
const UPLINK_LOSS_CONFIRMATIONS: u8 = 2;
/// How long traffic from peers must have resumed before the node returns to service.
const INITIAL_UPLINK_RECOVERY_WAIT: Duration = Duration::from_secs(15);
/// The longest wait before a node whose uplink has recovered returns to service. The wait starts at
/// `INITIAL_UPLINK_RECOVERY_WAIT`, and doubles whenever the uplink is lost again within [`UPLINK_STABLE_PERIOD`] of a
/// return to service.
const MAX_UPLINK_RECOVERY_WAIT: Duration = Duration::from_secs(480);
/// The time in service after which earlier uplink losses are forgotten.
const UPLINK_STABLE_PERIOD: Duration = Duration::from_secs(600);

/// The current impact of losing the uplink.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UplinkLossImpact {
    /// The node has calls, or it cannot reach a trunk that another node reaches.
    Calls,
    /// Only other nodes have calls, which this node may have to take over.
    Standby,
    /// The cluster is idle, or no other node could take the calls.
    Nothing,
}

/// An uplink check that is due, in which SIP peers are probed with OPTIONS.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UplinkCheck {
    /// Only this node probes its partners.
    Alone,
    /// Other nodes probe the same partners at the same time.
    Compared,
}

/// The result of an uplink check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UplinkCheckResult {
    /// This node received SIP or media from a partner during the check.
    Heard,
    /// This node received nothing, and other nodes got no response either or were not asked.
    Silent,
    /// This node received nothing, but another node got a response.
    SilentOnlyHere,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum UplinkState {
    Up,
    /// No peer answered the last uplink check.
    Suspect {
        confirmations: u8,
    },
    Lost,
    /// The uplink was lost, but every check since then has been answered.
    Recovering {
        since: Instant,
    },
}

/// The uplink of one node.
#[derive(Clone, Debug)]
pub struct Uplink {
    state: UplinkState,
    heard_at: Instant,
    next_check: Instant,
    hold: Duration,
    returned_at: Option<Instant>,
}

impl Uplink {
    /// The uplink of a node that has just started; it counts as working.
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            state: UplinkState::Up,
            heard_at: now,
            next_check: now,
            hold: INITIAL_UPLINK_RECOVERY_WAIT,
            returned_at: None,
        }
    }

    /// Whether the uplink is neither lost nor under suspicion.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.state == UplinkState::Up
    }

    /// Whether the node has lost its uplink and should be out of service.
    #[must_use]
    pub const fn is_lost(&self) -> bool {
        matches!(self.state, UplinkState::Lost | UplinkState::Recovering { .. })
    }

    /// Whether the node currently receives nothing. This ends with the first packet, before the node returns to
    /// service.
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        self.state == UplinkState::Lost
    }

    /// The time since SIP or media last arrived.
    #[must_use]
    pub fn quiet(&self, now: Instant) -> Duration {
        now.since(self.heard_at)
    }

    /// Records that SIP or media has arrived from a peer.
    pub fn handle_heard(&mut self, now: Instant) {
        self.heard_at = now;
        self.state = match self.state {
            UplinkState::Up | UplinkState::Suspect { .. } => UplinkState::Up,
            UplinkState::Lost => UplinkState::Recovering { since: now },
            recovering @ UplinkState::Recovering { .. } => recovering,
        };
    }

    /// Like [`Self::handle_heard`], for traffic that should continue. Its end starts a check even just after another.
    pub fn handle_steady(&mut self, now: Instant) {
        self.handle_heard(now);
        if self.is_up() {
            self.next_check = now;
        }
    }

    /// The check to run now, if any. Its result goes to [`Self::handle_finding`].
    #[must_use]
    pub fn poll_check(&self, now: Instant, impact: UplinkLossImpact) -> Option<UplinkCheck> {
        let quiet = self.quiet(now);
        match (self.state, impact) {
            _ if now < self.next_check => None,
            (UplinkState::Suspect { .. }, _) => Some(UplinkCheck::Compared),
            (UplinkState::Lost | UplinkState::Recovering { .. }, _) => Some(UplinkCheck::Alone),
            (UplinkState::Up, UplinkLossImpact::Calls) => {
                (quiet >= SILENCE_BEFORE_UPLINK_CHECK).then_some(UplinkCheck::Alone)
            }
            (UplinkState::Up, UplinkLossImpact::Standby) => {
                (quiet >= STANDBY_UPLINK_SILENCE_THRESHOLD).then_some(UplinkCheck::Alone)
            }
            (UplinkState::Up, UplinkLossImpact::Nothing) => None,
        }
    }

    /// Handles the result of a check.
    pub fn handle_finding(&mut self, now: Instant, finding: UplinkCheckResult) {
        if finding == UplinkCheckResult::Heard {
            self.handle_heard(now);
        }
        self.state = match (self.state, finding) {
            (UplinkState::Recovering { since }, UplinkCheckResult::Heard) if now.since(since) >= self.hold => {
                self.returned_at = Some(now);
                UplinkState::Up
            }
            (state, UplinkCheckResult::Heard) => state,
            (UplinkState::Lost | UplinkState::Recovering { .. }, _) => UplinkState::Lost,
            (UplinkState::Up, _) => UplinkState::Suspect { confirmations: 0 },
            (UplinkState::Suspect { .. }, UplinkCheckResult::Silent) => UplinkState::Up,
            (UplinkState::Suspect { confirmations }, UplinkCheckResult::SilentOnlyHere)
                if confirmations + 1 < UPLINK_LOSS_CONFIRMATIONS =>
            {
                UplinkState::Suspect { confirmations: confirmations + 1 }
            }
            (UplinkState::Suspect { .. }, UplinkCheckResult::SilentOnlyHere) => {
                let is_flapping = self.returned_at.is_some_and(|at| now.since(at) < UPLINK_STABLE_PERIOD);
                self.hold = if is_flapping {
                    (self.hold * 2).min(MAX_UPLINK_RECOVERY_WAIT)
                } else {
                    INITIAL_UPLINK_RECOVERY_WAIT
                };
                UplinkState::Lost
            }
        };
        self.next_check = match self.state {
            UplinkState::Up => now + UPLINK_CHECK_INTERVAL,
            UplinkState::Suspect { .. } => now,
            UplinkState::Lost | UplinkState::Recovering { .. } => now + LOST_UPLINK_CHECK_INTERVAL,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simulated network: whether peers respond to this node, and whether they respond to the others.
    type Network = (bool, bool);
    const HEALTHY: Network = (true, true);
    const NO_UPLINK: Network = (false, true);
    const CARRIER_DOWN: Network = (false, false);

    /// A node without media, so that it receives only the responses to its checks.
    struct Node {
        uplink: Uplink,
        now: Instant,
        impact: UplinkLossImpact,
        checks: u32,
        changes: u32,
    }

    impl Node {
        fn new(impact: UplinkLossImpact) -> Self {
            Self { uplink: Uplink::new(Instant::ORIGIN), now: Instant::ORIGIN, impact, checks: 0, changes: 0 }
        }

        /// Returns whether the uplink counts as lost afterwards.
        fn run(&mut self, seconds: u64, (here, there): Network) -> bool {
            let end = self.now + Duration::from_secs(seconds);
            while self.now < end {
                let Some(check) = self.uplink.poll_check(self.now, self.impact) else {
                    self.now = self.now + Duration::from_millis(500);
                    continue;
                };
                let finding = match check {
                    _ if here => UplinkCheckResult::Heard,
                    UplinkCheck::Compared if there => UplinkCheckResult::SilentOnlyHere,
                    UplinkCheck::Compared | UplinkCheck::Alone => UplinkCheckResult::Silent,
                };
                let was_lost = self.uplink.is_lost();
                self.now = self.now + if here { Duration::from_millis(50) } else { UPLINK_PROBE_TIMEOUT };
                self.uplink.handle_finding(self.now, finding);
                self.checks += 1;
                self.changes += u32::from(was_lost != self.uplink.is_lost());
            }
            self.uplink.is_lost()
        }
    }

    #[test]
    fn a_node_that_alone_gets_no_answer_leaves_and_returns_after_the_hold_time() {
        let mut node = Node::new(UplinkLossImpact::Calls);
        assert!(!node.run(5, NO_UPLINK));
        assert!(node.run(2, NO_UPLINK) && node.uplink.is_unreachable());
        assert!(node.run(14, HEALTHY) && !node.uplink.is_unreachable());
        assert!(!node.run(6, HEALTHY));
    }

    #[test]
    fn an_outage_of_the_partners_never_counts_wherever_in_a_check_it_ends() {
        for seconds in (1..40).chain([3600]) {
            let mut node = Node::new(UplinkLossImpact::Calls);
            node.run(seconds, CARRIER_DOWN);
            // The carrier recovers in time for the other nodes' probes, but too late for ours.
            node.run(1, NO_UPLINK);
            node.run(60, HEALTHY);
            assert_eq!(node.changes, 0, "after {seconds} s");
        }
    }

    #[test]
    fn the_end_of_steady_traffic_is_checked_without_a_pause() {
        let (mut uplink, now) = (Uplink::new(Instant::ORIGIN), Instant::ORIGIN);
        uplink.handle_finding(now, UplinkCheckResult::Heard);
        assert_eq!(uplink.poll_check(now + SILENCE_BEFORE_UPLINK_CHECK, UplinkLossImpact::Calls), None);
        uplink.handle_steady(now);
        assert_eq!(
            uplink.poll_check(now + SILENCE_BEFORE_UPLINK_CHECK, UplinkLossImpact::Calls),
            Some(UplinkCheck::Alone)
        );
    }

    #[test]
    fn any_packet_ends_the_suspicion() {
        let mut node = Node::new(UplinkLossImpact::Calls);
        for _ in 0..20 {
            assert!(!node.run(5, NO_UPLINK));
            node.uplink.handle_heard(node.now);
        }
    }

    #[test]
    fn a_flapping_uplink_keeps_the_node_out_of_service() {
        for (up, most_changes) in [(10, 1), (40, 5), (100, 7)] {
            let mut node = Node::new(UplinkLossImpact::Calls);
            for _ in 0..30 {
                node.run(20, NO_UPLINK);
                node.run(up, HEALTHY);
            }
            assert!(node.uplink.is_lost() && node.changes <= most_changes, "{} changes, {up} s up", node.changes);
            assert!(!node.run(1200, HEALTHY));
            assert!(node.run(20, NO_UPLINK) && !node.run(20, HEALTHY), "a stable period resets the hold time");
        }
    }

    #[test]
    fn a_quiet_node_checks_rarely_and_an_idle_cluster_never() {
        for (impact, checks) in [
            (UplinkLossImpact::Calls, 59..=60),
            (UplinkLossImpact::Standby, 39..=40),
            (UplinkLossImpact::Nothing, 0..=0),
        ] {
            let mut node = Node::new(impact);
            node.run(600, HEALTHY);
            assert!(checks.contains(&node.checks), "{impact:?}: {}", node.checks);
        }
    }
}
