//! Measures loss and jitter from one side (RFC 3550 A.3 and A.8), and counts packets too late for playout.

use super::rtp::RtpHeader;
use primitives::clock::Instant;
use std::num::NonZeroU32;
use std::time::Duration;

/// A forward jump in RTP sequence numbers of up to this many counts as packet loss, and a larger one as a restart of
/// the sender (RFC 3550 A.1).
pub(super) const MAX_DROPOUT: u16 = 3000;
/// A packet whose sequence number is up to this far behind counts as reordered, not as a restart of the sender.
pub(super) const MAX_MISORDER: u16 = 100;
/// A gap of more than a second between two packets is a pause in speech or a new clock, and is not counted as jitter.
const MAX_JITTER_SAMPLE_GAP_S: f32 = 1.0;
/// The longest packet delay that most jitter buffers tolerate, in seconds. Later packets count as missed in the MOS
/// estimate.
const ASSUMED_JITTER_BUFFER_S: f32 = 0.2;
/// The shortest usual packet time of speech, in seconds.
const MIN_PACKET_TIME_S: f32 = 0.01;
/// The longest usual packet time of speech, in milliseconds. Silence descriptors are further apart.
const MAX_PACKET_TIME_MS: u32 = 60;
/// How much sooner than its predecessor a packet may get through the network, in seconds.
const MAX_DELAY_DECREASE_S: f32 = 0.2;
/// Higher clock rates are those of video, which sends many packets at once.
const MAX_AUDIO_CLOCK_HZ: u32 = 48_000;

/// The statistics of the RTP received from one side, over all the SSRCs that it has used.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReceptionStats {
    received: u64,
    bytes: u64,
    /// The packets expected before the sender last changed its SSRC or restarted its sequence numbers.
    expected_before: u64,
    /// Packets that arrived too late for the listener's jitter buffer.
    late: u64,
    jitter_sum_s: f64,
    jitter_samples: u32,
    jitter_s: f32,
    source: Option<SequenceState>,
    ssrc_changes: u32,
    last: Option<Instant>,
    /// Packets were discarded on purpose since the last one that was counted.
    has_skipped: bool,
    /// The smallest timestamp step that two audio packets in a row have had, which is the packet time. Single steps
    /// may be irregular, and larger ones may include silence.
    packet_step: Option<NonZeroU32>,
}

/// The audio that the timestamps leave room for between two packets.
#[derive(Clone, Copy, Debug)]
pub(super) struct AudioRoom {
    pub(super) packets: u32,
    pub(super) duration: Duration,
}

/// The sequence number state of one SSRC.
#[derive(Clone, Copy, Debug)]
struct SequenceState {
    ssrc: u32,
    base: u16,
    highest: u16,
    cycles: u32,
    /// The numbers between `base` and `highest` that were not used for audio, and did not arrive.
    unused: u32,
    /// The sequence number that would confirm that the sender has restarted its numbering.
    restart: Option<u16>,
    timestamp: u32,
    /// How far the timestamp advanced with the last packet.
    timestamp_step: u32,
    arrived: Instant,
    /// How late the last packet was, in seconds.
    behind_s: f32,
}

impl SequenceState {
    const fn new(now: Instant, header: &RtpHeader) -> Self {
        let (ssrc, timestamp) = (header.ssrc, header.timestamp);
        let (base, highest) = (header.sequence, header.sequence);
        Self {
            ssrc,
            base,
            highest,
            cycles: 0,
            unused: 0,
            restart: None,
            timestamp,
            timestamp_step: 0,
            arrived: now,
            behind_s: 0.0,
        }
    }

    fn expected(&self) -> u64 {
        let numbers = u64::from(self.cycles) * 65_536 + u64::from(self.highest) + 1 - u64::from(self.base);
        numbers.saturating_sub(self.unused.into())
    }
}

impl ReceptionStats {
    /// Counts a valid packet. `clock_hz` is 0 for payloads whose timestamps do not give jitter.
    pub(super) fn record(&mut self, now: Instant, header: &RtpHeader, length: usize, clock_hz: u32) {
        self.received += 1;
        self.bytes += length as u64;
        self.last = Some(now);
        let has_skipped = std::mem::take(&mut self.has_skipped);
        let Some(mut source) = self.source else {
            self.source = Some(SequenceState::new(now, header));
            return;
        };
        if source.ssrc != header.ssrc {
            self.ssrc_changes = self.ssrc_changes.saturating_add(1);
            self.begin_again(now, header, 0);
            return;
        }
        if has_skipped {
            return self.begin_again(now, header, 0);
        }
        let ahead = header.sequence.wrapping_sub(source.highest);
        if ahead == 0 || ahead > u16::MAX - MAX_MISORDER {
            // Late or duplicate: it counts as received, but not towards jitter.
            return;
        }
        if ahead > MAX_DROPOUT {
            if source.restart == Some(header.sequence) {
                // The packet before this one already belonged to the new sequence.
                self.begin_again(now, header, 1);
            } else {
                source.restart = Some(header.sequence.wrapping_add(1));
                self.source = Some(source);
            }
            return;
        }
        if header.sequence < source.highest {
            source.cycles = source.cycles.saturating_add(1);
        }
        (source.highest, source.restart) = (header.sequence, None);
        if ahead == 1 {
            self.learn_packet_step(&source, header, clock_hz);
        }
        self.jitter(&mut source, now, header, clock_hz);
        self.source = Some(source);
    }

    /// Notes that packets are discarded, as during hold, so that they do not count as lost.
    pub(super) const fn skip(&mut self) {
        self.has_skipped = true;
    }

    /// Leaves out some of the numbers that are missing before the next packet.
    pub(super) const fn discount(&mut self, numbers: u16) {
        if let Some(source) = &mut self.source {
            source.unused = source.unused.saturating_add(numbers as u32);
        }
    }

    /// Counts from zero again. The last sequence number stays known, because the media engine continues after it.
    pub(super) fn restart(&mut self) {
        *self = Self { source: self.source, last: self.last, has_skipped: true, ..Self::default() };
    }

    /// How many packets count as lost if this one is recorded next.
    pub(super) fn missing_before(&self, header: &RtpHeader) -> u16 {
        let source = self.source.filter(|source| source.ssrc == header.ssrc && !self.has_skipped);
        let missing = source.map(|source| header.sequence.wrapping_sub(source.highest).wrapping_sub(1));
        missing.filter(|missing| *missing < MAX_DROPOUT).unwrap_or(0)
    }

    /// Whether a packet of speech comes so soon that the packets missing before it cannot have been sent.
    pub(super) fn is_ahead_of_time(&self, now: Instant, header: &RtpHeader, clock_hz: u32) -> bool {
        let Some(source) = self.source else { return false };
        let available_s = now.since(source.arrived).as_secs_f32() + source.behind_s + MAX_DELAY_DECREASE_S;
        let needed_s = f32::from(self.missing_before(header)) * MIN_PACKET_TIME_S;
        (1..=MAX_AUDIO_CLOCK_HZ).contains(&clock_hz) && needed_s > available_s
    }

    /// Whether a packet's timestamp has advanced by the usual step for each sequence number.
    pub(super) fn has_steady_timestamp(&self, header: &RtpHeader) -> bool {
        self.source.is_some_and(|source| {
            let numbers = u32::from(header.sequence.wrapping_sub(source.highest));
            header.timestamp.wrapping_sub(source.timestamp) == source.timestamp_step.wrapping_mul(numbers)
        })
    }

    /// The room between the last audio and this packet; `None` if it is not audio or the timestamps do not show it.
    pub(super) fn room_before(&self, header: &RtpHeader, clock_hz: u32) -> Option<AudioRoom> {
        let packet_step = self.packet_step?.get();
        let advance = header.timestamp.wrapping_sub(self.source?.timestamp);
        if advance.cast_signed() <= 0 || !(1..=MAX_AUDIO_CLOCK_HZ).contains(&clock_hz) {
            return None;
        }
        let room = advance.saturating_sub(packet_step);
        Some(AudioRoom { packets: room.div_ceil(packet_step), duration: Duration::from_secs(room.into()) / clock_hz })
    }

    fn learn_packet_step(&mut self, source: &SequenceState, header: &RtpHeader, clock_hz: u32) {
        let Some(step) = NonZeroU32::new(header.timestamp.wrapping_sub(source.timestamp)) else { return };
        let is_smaller = self.packet_step.is_none_or(|known| step < known);
        if is_smaller && step.get() == source.timestamp_step && step.get() <= clock_hz / 1000 * MAX_PACKET_TIME_MS {
            self.packet_step = Some(step);
        }
    }

    fn begin_again(&mut self, now: Instant, header: &RtpHeader, earlier: u64) {
        let counted = self.source.filter(|_| self.received > 1);
        self.expected_before += counted.map_or(0, |source| source.expected()) + earlier;
        self.source = Some(SequenceState::new(now, header));
    }

    /// Updates the interarrival jitter: J += (|D| − J) / 16, where D is how much the spacing of two packets changed in
    /// transit.
    fn jitter(&mut self, source: &mut SequenceState, now: Instant, header: &RtpHeader, clock_hz: u32) {
        if clock_hz == 0 {
            return;
        }
        let sent = header.timestamp.wrapping_sub(source.timestamp).cast_signed();
        let sent_s = sent as f32 / clock_hz as f32;
        let came_s = now.as_micros().saturating_sub(source.arrived.as_micros()).cast_signed() as f32 * 1e-6;
        source.timestamp_step = sent.cast_unsigned();
        (source.timestamp, source.arrived) = (header.timestamp, now);
        self.note_late(source, came_s, sent_s);
        let step = (came_s - sent_s).abs();
        if sent == 0 || step > MAX_JITTER_SAMPLE_GAP_S {
            return;
        }
        self.jitter_s += (step - self.jitter_s) / 16.0;
        self.jitter_sum_s += f64::from(self.jitter_s);
        self.jitter_samples = self.jitter_samples.saturating_add(1);
    }

    /// Counts late packets. Packets delayed in transit arrive in a burst until they catch up. If they continue at the
    /// normal pace instead, the sender paused or the path got longer, and the listener's buffer adapts.
    fn note_late(&mut self, source: &mut SequenceState, came_s: f32, sent_s: f32) {
        let makes_up = came_s < sent_s / 2.0;
        let before = if makes_up { source.behind_s } else { 0.0 };
        source.behind_s = (before + came_s - sent_s).max(0.0);
        self.late += u64::from(makes_up && source.behind_s > ASSUMED_JITTER_BUFFER_S);
    }

    pub(super) const fn received(&self) -> u64 {
        self.received
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The most recent SSRC.
    pub(super) fn ssrc(&self) -> Option<u32> {
        self.source.map(|source| source.ssrc)
    }

    pub(super) fn highest(&self) -> Option<u16> {
        self.source.map(|source| source.highest)
    }

    pub(super) const fn ssrc_changes(&self) -> u32 {
        self.ssrc_changes
    }

    pub(super) const fn last(&self) -> Option<Instant> {
        self.last
    }

    fn expected(&self) -> u64 {
        self.expected_before + self.source.filter(|_| self.received > 0).map_or(0, |source| source.expected())
    }

    /// The number of packets missing by sequence number. Duplicates may hide some losses.
    pub(super) fn lost(&self) -> u64 {
        self.expected().saturating_sub(self.received)
    }

    /// The number of duplicate packets. Losses may hide some duplicates.
    pub(super) fn repeated(&self) -> u64 {
        self.received.saturating_sub(self.expected())
    }

    pub(super) fn loss_percent(&self) -> f32 {
        percent(self.lost(), self.expected())
    }

    /// The percentage of packets that the listener misses, whether lost or too late for the jitter buffer. Those that
    /// were `lost_in_gaps` are left out, because gaps are rated by their duration.
    pub(super) fn missed_percent(&self, lost_in_gaps: u64) -> f32 {
        let left_out = lost_in_gaps.min(self.lost());
        percent(self.lost() + self.late - left_out, self.expected() - left_out)
    }

    /// The mean interarrival jitter over the session, in milliseconds.
    pub(super) fn jitter_ms(&self) -> f32 {
        match self.jitter_samples {
            0 => 0.0,
            samples => (self.jitter_sum_s / f64::from(samples) * 1000.0) as f32,
        }
    }
}

fn percent(packets: u64, expected: u64) -> f32 {
    (packets as f64 * 100.0 / expected.max(1) as f64) as f32
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn header(ssrc: u32, sequence: u16, timestamp: u32) -> RtpHeader {
        RtpHeader { payload_type: 0, sequence, timestamp, ssrc, payload: (12, 172) }
    }

    /// Feeds 20 ms packets that arrive on time except for the delay `late_us`.
    fn receive(sequences: impl IntoIterator<Item = u16>, late_us: impl Fn(u64) -> u64) -> ReceptionStats {
        let mut reception = ReceptionStats::default();
        for (n, sequence) in (0_u64..).zip(sequences) {
            let header = header(1, sequence, u32::from(sequence).wrapping_mul(160));
            reception.record(Instant::from_micros(n * 20_000 + late_us(n)), &header, 172, 8000);
        }
        reception
    }

    #[test]
    fn sequence_wraparound_is_not_counted_as_loss() {
        let clean = receive((0..500).map(|n: u16| n.wrapping_add(65_300)), |_| 0);
        assert_eq!((clean.received(), clean.lost()), (500, 0));
    }

    #[test]
    fn gaps_are_lost_and_late_packets_are_not() {
        let gap = receive((0..100).filter(|n| n % 10 != 5), |_| 0);
        assert_eq!(gap.lost(), 10);
        assert!((gap.loss_percent() - 10.0).abs() < 0.01);
        let swapped = receive([1, 3, 2, 4, 6, 5], |_| 0);
        assert_eq!(swapped.lost(), 0);
    }

    #[test]
    fn new_ssrc_or_sequence_jump_restarts_tracking() {
        let jumped = receive([1, 2, 3, 20_000, 20_001, 20_002], |_| 0);
        assert_eq!((jumped.received(), jumped.lost()), (6, 0));
        let mut changed = receive([1, 2, 3], |_| 0);
        changed.record(Instant::from_micros(80_000), &header(2, 40_000, 7), 172, 8000);
        assert_eq!((changed.ssrc_changes(), changed.lost()), (1, 0));
    }

    #[test]
    fn packets_discarded_during_hold_are_not_lost() {
        let mut held = receive(0..10, |_| 0);
        held.skip();
        held.record(Instant::from_micros(3_000_000), &header(1, 150, 24_000), 172, 8000);
        assert_eq!((held.received(), held.lost()), (11, 0));
    }

    #[test]
    fn jitter_is_the_change_of_spacing() {
        assert!(receive(0..200, |_| 7_000).jitter_ms() < 0.01, "a constant delay is none");
        let wobble = receive(0..2000, |n| (n % 2) * 4_000).jitter_ms();
        assert!((wobble - 4.0).abs() < 0.2, "{wobble}");
    }

    #[test]
    fn burst_after_a_pause_counts_as_late_and_not_lost() {
        // No packets arrive during the first half of every 0.9 s.
        let paused = receive(0..900, |n| 450_000_u64.saturating_sub(n % 45 * 20_000));
        assert_eq!((paused.lost(), paused.repeated()), (0, 0));
        assert!((20.0..30.0).contains(&paused.missed_percent(0)), "{}", paused.missed_percent(0));
        let longer_way = receive(0..900, |n| if n < 450 { 0 } else { 450_000 });
        let wobble = receive(0..900, |n| n % 2 * 15_000);
        for heard in [longer_way, wobble] {
            assert_eq!(heard.late, 0, "a buffer of 0.2 s plays all of it");
        }
    }

    #[test]
    fn duplicate_packets_are_counted_once() {
        let doubled = receive((0..200).map(|n| n / 2), |_| 0);
        assert_eq!((doubled.lost(), doubled.repeated()), (0, 100));
        assert_eq!(receive(0..100, |_| 0).repeated(), 0);
    }

    proptest! {
        #[test]
        fn any_packets_give_sane_figures(
            packets in proptest::collection::vec((0_u32..3, any::<u16>(), any::<u32>(), 0_u64..10_000_000), 0..200),
            near in any::<bool>(),
        ) {
            let (mut reception, mut now, count) = (ReceptionStats::default(), 0, packets.len() as u64);
            for (ssrc, sequence, timestamp, pause_us) in packets {
                now += pause_us;
                let sequence = if near { sequence % 300 } else { sequence };
                reception.record(Instant::from_micros(now), &header(ssrc, sequence, timestamp), 172, 8000);
            }
            prop_assert_eq!(reception.received(), count);
            prop_assert!((0.0..=100.0).contains(&reception.loss_percent()));
            prop_assert!((reception.loss_percent()..=100.0).contains(&reception.missed_percent(0)));
            prop_assert!((0.0..=1000.0).contains(&reception.jitter_ms()));
        }
    }
}
