//! Derives a side's round-trip time to the relay, and the loss on the way to it, from RTCP.

use super::outgoing::UnsentCounts;
use super::rtcp::ReportBlock;
use primitives::clock::Instant;

/// The longest plausible RTCP round-trip time, in seconds. A longer one indicates a faulty clock.
const MAX_ROUND_TRIP_S: f32 = 30.0;

/// The most packets between two comparable reports. A larger step is a restart of the sequence (RFC 3550 A.1).
const MAX_PACKETS_BETWEEN_RTCP_REPORTS: u32 = 3000;

/// A side that reports none of so many packets does not receive them. They last longer than the longest usual report
/// interval (RFC 3550 §6.2), because some stacks put their blocks into only one kind of report.
const MAX_RTCP_UNREPORTED_PACKETS: u32 = 400;

/// The last sender reports for the other side, kept to time the matching receiver report (RFC 3550 §6.4.1). There are
/// two, because the media engine may send its own instead of the party's.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RecentSenderReports {
    ntp_middles: [u32; 2],
    times: [Instant; 2],
}

impl RecentSenderReports {
    pub(super) const fn record(&mut self, now: Instant, ntp_middle: u32) {
        (self.ntp_middles, self.times) = ([ntp_middle, self.ntp_middles[0]], [now, self.times[0]]);
    }

    fn time_of(&self, last_report: u32) -> Option<Instant> {
        let index = self.ntp_middles.iter().position(|ntp| last_report != 0 && *ntp == last_report)?;
        Some(self.times[index])
    }
}

/// The counters of a report block.
#[derive(Clone, Copy, Debug)]
struct RtcpReportBlockCounters {
    ssrc: u32,
    highest: u32,
    lost: i32,
    jitter: u32,
    unsent: UnsentCounts,
}

/// The measurements taken from one side's RTCP reports.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RtcpMeasurements {
    packets: u32,
    round_trip_s: Option<f32>,
    last: Option<RtcpReportBlockCounters>,
    /// Sums over the intervals between reports. A first report's own totals may date from before a takeover.
    expected: u32,
    lost: i32,
    /// The packets that had been sent to the side at its last report that showed progress, and from then to its latest.
    sent_at_progress: u32,
    unheard: u32,
}

impl RtcpMeasurements {
    pub(super) const fn count(&mut self) {
        self.packets = self.packets.saturating_add(1);
    }

    /// Checks that a report, before it is [recorded](Self::record), shows progress in the stream `ssrc`, of which
    /// `sent` packets have left. RTCP counts no loss after the last packet received, so audio that stops shows only
    /// here.
    pub(super) fn check_progress(&mut self, heard: Option<ReportBlock>, ssrc: Option<u32>, sent: u32) {
        // Before their first packet, some peers send a block of zeros instead of none.
        let positions = [self.last.map(|it| (it.ssrc, it.highest)), heard.map(|it| (it.ssrc, it.highest))];
        let is_stuck = match positions.map(|position| position.filter(|it| *it != (0, 0))) {
            [None, now] => now.is_none() && self.packets > 1,
            // Some peers leave the sequence number at 0.
            [Some(last), now] => Some(last.0) == ssrc && last.1 != 0 && now.is_none_or(|now| now == last),
        };
        if is_stuck {
            self.unheard = sent.saturating_sub(self.sent_at_progress);
        } else {
            (self.sent_at_progress, self.unheard) = (sent, 0);
        }
    }

    /// Processes a report block. The round trip is the time since the relay forwarded the sender report, minus the
    /// side's delay (DLSR), so it depends only on our clock.
    ///
    /// `unsent` counts the sequence numbers up to the block's highest that never left the relay.
    pub(super) fn record(
        &mut self,
        now: Instant,
        heard: ReportBlock,
        sent: &RecentSenderReports,
        unsent: UnsentCounts,
    ) {
        let ReportBlock { ssrc, highest, lost, jitter, .. } = heard;
        let counters = RtcpReportBlockCounters { ssrc, highest, lost, jitter, unsent };
        if let Some(last) = self.last.replace(counters) {
            self.add_interval(&last, &counters);
        }
        let Some(passed) = sent.time_of(heard.last_report) else { return };
        let round_trip = now.since(passed).as_secs_f32() - heard.delay as f32 / 65_536.0;
        if round_trip <= MAX_ROUND_TRIP_S {
            self.round_trip_s = Some(round_trip.max(0.0));
        }
    }

    /// Adds the packets between two reports, unless the stream has changed, which receivers count in different ways.
    fn add_interval(&mut self, last: &RtcpReportBlockCounters, next: &RtcpReportBlockCounters) {
        let numbers = next.highest.wrapping_sub(last.highest);
        let is_same_stream = last.ssrc == next.ssrc && last.unsent.restarts == next.unsent.restarts;
        if !is_same_stream || numbers > MAX_PACKETS_BETWEEN_RTCP_REPORTS {
            return;
        }
        let missing = next.unsent.missing.wrapping_sub(last.unsent.missing).cast_signed();
        let interrupted = next.unsent.interrupted.wrapping_sub(last.unsent.interrupted);
        let mut lost = next.lost.wrapping_sub(last.lost).wrapping_sub(missing);
        if interrupted > 0 {
            // Some receivers restart their count after an interruption, which must not offset real loss.
            lost = lost.max(0);
        }
        let skipped = next.unsent.skipped.wrapping_sub(last.unsent.skipped);
        self.expected = self.expected.saturating_add(numbers.saturating_sub(interrupted).saturating_sub(skipped));
        self.lost = self.lost.saturating_add(lost);
    }

    pub(super) const fn packets(&self) -> u32 {
        self.packets
    }

    pub(super) fn round_trip_ms(&self) -> Option<f32> {
        self.round_trip_s.map(|s| s * 1000.0)
    }

    /// Whether the side has never reported on the audio sent to it. By RFC 3550 §6.4 it has then received none, but
    /// some stacks never fill in a report block, and their packets look the same.
    pub(super) fn acknowledges_nothing(&self) -> bool {
        let has_reported = self.expected > 0 || self.last.is_some_and(|last| (last.ssrc, last.highest) != (0, 0));
        self.unheard >= MAX_RTCP_UNREPORTED_PACKETS && !has_reported
    }

    /// The loss between the relay and the side; `None` until it has sent two reports, and a report block.
    pub(super) fn loss_percent(&self) -> Option<f32> {
        let unheard = if self.unheard >= MAX_RTCP_UNREPORTED_PACKETS { self.unheard as f32 } else { 0.0 };
        let expected = self.expected as f32 + unheard;
        (expected > 0.0 && !self.acknowledges_nothing())
            .then(|| ((self.lost as f32 + unheard) * 100.0 / expected).clamp(0.0, 100.0))
    }

    /// The jitter in the last report.
    pub(super) fn jitter_ms(&self, clock_hz: u32) -> Option<f32> {
        self.last.filter(|_| clock_hz > 0).map(|last| last.jitter as f32 * 1000.0 / clock_hz as f32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_leaves_out_the_time_that_the_side_kept_the_report() {
        let (mut sent, mut reported) = (RecentSenderReports::default(), RtcpMeasurements::default());
        sent.record(Instant::from_micros(1_000_000), 42);
        let half_a_second = 32_768;
        let heard = ReportBlock { last_report: 42, delay: half_a_second, ..ReportBlock::default() };
        reported.record(Instant::from_micros(1_580_000), heard, &sent, UnsentCounts::default());
        assert!((reported.round_trip_ms().expect("measured") - 80.0).abs() < 0.1);
        reported.record(
            Instant::from_micros(9_000_000),
            ReportBlock { last_report: 41, ..heard },
            &sent,
            UnsentCounts::default(),
        );
        assert!((reported.round_trip_ms().expect("kept") - 80.0).abs() < 0.1, "an older report is not timed");
    }
}
