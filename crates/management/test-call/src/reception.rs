//! Loss and jitter of the incoming stream (RFC 3550 A.3, A.8), and the report block that describes it.

use std::time::Duration;

/// A sequence number that is further from the highest one starts a new stream.
const MAX_DROPOUT: u16 = 3000;
/// Timestamp units per millisecond.
pub(crate) const RTP_TICKS_PER_MS: f64 = 8.0;

/// A time as the middle 32 bits of an NTP timestamp, in 1/65536 s.
pub(crate) const fn ntp_middle(time: Duration) -> u32 {
    (time.as_micros() * 65_536 / 1_000_000) as u32
}

/// The statistics of the incoming stream. They continue over a change of SSRC.
#[derive(Default)]
pub(crate) struct ReceptionStats {
    ssrc: Option<u32>,
    /// The highest sequence number, extended by its wraps.
    highest: u32,
    /// One bit for each of the latest packets that has arrived, so that duplicates do not hide loss.
    window: u64,
    expected: u32,
    received: u32,
    /// The expected and the lost packets at the last report.
    reported: (u32, u32),
    transit: Option<u32>,
    /// The running estimate in timestamp units, and the sum and count of its values.
    jitter: f64,
    jitters: (f64, u32),
    /// The NTP time in the far end's last sender report, and when that arrived.
    pub(crate) sender_report: Option<(u32, Duration)>,
}

impl ReceptionStats {
    /// Records a packet. Only audio has a `timestamp` that follows the clock.
    pub(crate) fn record(&mut self, now: Duration, ssrc: u32, sequence: u16, timestamp: Option<u32>) {
        let mut ahead = sequence.wrapping_sub(self.highest as u16).cast_signed();
        if self.ssrc.replace(ssrc) != Some(ssrc) || ahead.unsigned_abs() > MAX_DROPOUT {
            (self.highest, self.window, self.transit, ahead) = (u32::from(sequence).wrapping_sub(1), u64::MAX, None, 1);
        }
        let [advance, behind] = [ahead.max(0), ahead.min(0)].map(|distance| u32::from(distance.unsigned_abs()));
        let (window, bit) = (self.window.unbounded_shl(advance), 1_u64.unbounded_shl(behind));
        (self.highest, self.expected) = (self.highest.wrapping_add(advance), self.expected.saturating_add(advance));
        self.received += u32::from(bit & !window != 0);
        self.window = window | bit;
        if let Some(timestamp) = timestamp {
            let transit = ((now.as_micros() / 125) as u32).wrapping_sub(timestamp);
            let change = transit.wrapping_sub(self.transit.replace(transit).unwrap_or(transit));
            // A step of a second or more is a new timestamp base or a gap, which has its own check.
            let change = Some(change.cast_signed().unsigned_abs()).filter(|change| *change < 8000).unwrap_or(0);
            self.jitter += (f64::from(change) - self.jitter) / 16.0;
            self.jitters = (self.jitters.0 + self.jitter, self.jitters.1 + 1);
        }
    }

    const fn lost(&self) -> u32 {
        self.expected.saturating_sub(self.received)
    }

    pub(crate) fn loss_percent(&self) -> Option<f64> {
        (self.expected > 0).then(|| f64::from(self.lost()) * 100.0 / f64::from(self.expected))
    }

    /// The mean jitter.
    pub(crate) fn jitter_ms(&self) -> Option<f64> {
        (self.jitters.1 > 1).then(|| self.jitters.0 / f64::from(self.jitters.1) / RTP_TICKS_PER_MS)
    }

    /// The words of a report block (RFC 3550 §6.4.1); `None` before the first packet.
    pub(crate) fn report_block(&mut self, now: Duration) -> Option<[u32; 6]> {
        let (ssrc, lost) = (self.ssrc?, self.lost().min(0x7f_ffff));
        let before = std::mem::replace(&mut self.reported, (self.expected, lost));
        let fraction = (lost.saturating_sub(before.1) * 256 / (self.expected - before.0).max(1)).min(255);
        let (last, delay) = self.sender_report.map_or((0, 0), |(ntp, at)| (ntp, ntp_middle(now.saturating_sub(at))));
        Some([ssrc, fraction << 24 | lost, self.highest, self.jitter as u32, last, delay])
    }
}
