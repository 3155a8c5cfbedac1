//! Compares the links between sites with what a cluster needs (docs/deploy/sizing.md).

use api::Finding;
use api::Severity::Warning;
use mesh::{LinkQuality, REQUIRED_BITS_PER_SECOND};
use std::time::Duration;

/// Beyond this, the leader's lease can expire while a member is down.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(230);
/// The tolerated packet loss, in thousandths.
const MAX_LOSS_PER_MILLE: u64 = 5;
/// A lost acknowledgement causes a retransmission too.
const RETRANSMISSIONS_PER_LOSS: u64 = 2;

/// What the link to the node `peer` lacks.
pub(super) fn check_link(peer: &str, round_trip: Option<Duration>, quality: LinkQuality) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(round_trip) = round_trip
        && round_trip > MAX_ROUND_TRIP
    {
        let what =
            format!("the round trip to {peer} takes {} ms, so calls may wait for a lease", round_trip.as_millis());
        let fix = format!("provide a path of at most {} ms", MAX_ROUND_TRIP.as_millis());
        findings.push(Warning.finding("links", what, fix));
    }
    let LinkQuality { sent_segments, retransmitted_segments, low_bandwidth } = quality;
    let tolerated = sent_segments * MAX_LOSS_PER_MILLE * RETRANSMISSIONS_PER_LOSS / 1000;
    // Three standard deviations, so that chance alone reports no link.
    if retransmitted_segments > tolerated + 3 * (tolerated + 1).isqrt() {
        let percent = show_tenths(1000 * retransmitted_segments / sent_segments.max(1));
        let what =
            format!("{percent} % of the packets to {peer} are sent again, which slows down failover and imports");
        let fix = format!("reduce the link's packet loss to {} %", show_tenths(MAX_LOSS_PER_MILLE));
        findings.push(Warning.finding("links", what, fix));
    }
    if let Some(bits_per_second) = low_bandwidth {
        let megabits = show_tenths(bits_per_second / 100_000);
        let what = format!("the link to {peer} delivers {megabits} Mbit/s, which slows down imports and repairs");
        let fix = format!("provide at least {} Mbit/s", REQUIRED_BITS_PER_SECOND / 1_000_000);
        findings.push(Warning.finding("links", what, fix));
    }
    findings
}

fn show_tenths(tenths: u64) -> String {
    format!("{}.{}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(round_trip_ms: u64, quality: LinkQuality) -> Vec<String> {
        let findings = check_link("lon-1", Some(Duration::from_millis(round_trip_ms)), quality);
        findings.into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn link_at_the_limits_is_not_reported() {
        let at_limit = LinkQuality { sent_segments: 5_000, retransmitted_segments: 60, low_bandwidth: None };
        assert_eq!(check(230, at_limit), [""; 0]);
        let just_opened = LinkQuality { sent_segments: 40, retransmitted_segments: 3, low_bandwidth: None };
        assert_eq!(check(1, just_opened), [""; 0]);
    }

    #[test]
    fn each_shortfall_is_reported_with_its_figure() {
        let poor = LinkQuality { sent_segments: 5_000, retransmitted_segments: 125, low_bandwidth: Some(940_000) };
        let [delay, loss, bandwidth] = &check(310, poor)[..] else { panic!("three findings") };
        assert!(delay.contains("lon-1 takes 310 ms"), "{delay}");
        assert!(loss.starts_with("2.5 % of the packets to lon-1"), "{loss}");
        assert!(bandwidth.contains("delivers 0.9 Mbit/s"), "{bandwidth}");
    }
}
