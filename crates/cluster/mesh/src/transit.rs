//! Estimates how long a message from another node was in transit, from the sender's monotonic clock.
//!
//! A heartbeat's echo confines that clock to an interval as wide as the round trip. The estimate runs on with our own
//! clock and is corrected only as far as an echo demands, so congestion, which also delays the echoes, does not shift
//! it.

use crate::clocks::PeerClockReading;
use placement::NodeId;
use primitives::clock::Instant;
use std::collections::BTreeMap;
use std::time::Duration;

/// An estimate runs slower than our clock by one part in this many, so that drift makes no transit time too long.
const CLOCK_DRIFT_DIVISOR: u32 = 1_000;
/// For how long an estimate is used without a further echo.
const PEER_CLOCK_ESTIMATE_TTL: Duration = Duration::from_secs(10);

/// The monotonic clocks of the other nodes.
#[derive(Debug, Default)]
pub(crate) struct TransitTimeEstimator(BTreeMap<NodeId, PeerClockEstimate>);

#[derive(Debug)]
struct PeerClockEstimate {
    /// A restarted node's clock has another origin.
    incarnation: u64,
    /// What the node's clock showed when ours showed `here`.
    there: Instant,
    here: Instant,
}

impl TransitTimeEstimator {
    /// Processes an echo that has arrived at `now`.
    pub(crate) fn on_echo(&mut self, now: Instant, node: NodeId, incarnation: u64, echo: PeerClockReading) {
        let earliest = Instant::from_micros(echo.steady_us);
        let there = self.clock(now, node, incarnation).map_or(earliest, |it| it.min(earliest + echo.rtt).max(earliest));
        self.0.retain(|_, estimate| now.since(estimate.here) <= PEER_CLOCK_ESTIMATE_TTL);
        self.0.insert(node, PeerClockEstimate { incarnation, there, here: now });
    }

    /// The time since the node's clock showed `sent`; zero if that clock is unknown.
    pub(crate) fn since(&self, now: Instant, node: NodeId, incarnation: u64, sent: Instant) -> Duration {
        self.clock(now, node, incarnation).map_or(Duration::ZERO, |there| there.since(sent))
    }

    fn clock(&self, now: Instant, node: NodeId, incarnation: u64) -> Option<Instant> {
        let estimate = self.0.get(&node).filter(|it| it.incarnation == incarnation)?;
        let age = now.since(estimate.here);
        (age <= PEER_CLOCK_ESTIMATE_TTL).then(|| estimate.there + (age - age / CLOCK_DRIFT_DIVISOR))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::at;

    /// The clock of node 2, which is a minute ahead of ours.
    fn there(ms: u64) -> Instant {
        at(60_000 + ms)
    }

    /// Processes echoes, each given as its node's clock, its arrival and its round trip in milliseconds.
    fn after(echoes: &[[u64; 3]]) -> TransitTimeEstimator {
        let mut transit = TransitTimeEstimator::default();
        for [sent, arrived, rtt] in echoes.iter().copied() {
            let echo =
                PeerClockReading { wall_ms: 1, steady_us: there(sent).as_micros(), rtt: Duration::from_millis(rtt) };
            transit.on_echo(at(arrived), 2, 1, echo);
        }
        transit
    }

    #[test]
    fn delay_is_measured_even_if_the_last_echo_was_delayed_too() {
        let transit = after(&[[0, 10, 20], [200, 2_010, 1_820]]);
        assert_eq!(transit.since(at(2_010), 2, 1, there(810)), Duration::from_millis(1_188), "of 1,200");
        assert_eq!(transit.since(at(2_010), 2, 1, there(2_000)), Duration::ZERO);
    }

    #[test]
    fn clock_that_stood_still_is_not_mistaken_for_delay() {
        let transit = after(&[[0, 10, 20], [200, 1_210, 20]]);
        assert_eq!(transit.since(at(1_210), 2, 1, there(200)), Duration::from_millis(20));
    }

    #[test]
    fn unknown_restarted_or_long_silent_node_has_no_delay() {
        let transit = after(&[[0, 10, 20]]);
        for (ms, node, incarnation) in [(1_000, 3, 1), (1_000, 2, 2), (11_000, 2, 1)] {
            assert_eq!(transit.since(at(ms), node, incarnation, there(0)), Duration::ZERO);
        }
    }
}
