//! Finds the gaps in one party's audio, and distinguishes them from silence suppression (RFC 3551 §4.1).
//!
//! It reads only RTP headers, packet lengths and RTCP, so it works for encrypted and kernel-forwarded streams too.

use super::rtp::RtpHeader;
use primitives::clock::Instant;
use std::time::Duration;

/// An interval without packets that is longer than any packet time, in microseconds.
const MIN_AUDIO_PAUSE_US: u64 = 200_000;
/// The shortest gap that counts. Shorter ones show as loss or jitter.
const MIN_AUDIO_GAP: Duration = Duration::from_secs(2);
/// The shortest gap that counts if a hold or the end of the call follows, because parties stop sending before they
/// signal.
const MIN_FINAL_AUDIO_GAP: Duration = Duration::from_secs(4);
/// The longest usual interval between RTCP reports (RFC 3550 §6.2).
const MAX_USUAL_RTCP_INTERVAL: Duration = Duration::from_millis(7_500);
/// A party whose RTCP has stopped for five report intervals is gone (RFC 3550 §6.3.5).
const RTCP_SILENCE_TIMEOUT: Duration = Duration::from_secs(25);
/// So many packets that were sent and did not arrive are an outage, and not occasional loss.
const OUTAGE_MIN_LOST_PACKETS: u16 = 25;

const COMFORT_NOISE_PAYLOAD_TYPE: u8 = 13;
const G729_PAYLOAD_TYPE: u8 = 18;
/// The length of a G.729 frame. No codec's speech is shorter, but silence descriptors are.
const MIN_SPEECH_PAYLOAD_BYTES: u16 = 10;

/// Whether a party must send audio.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AudioExpectation {
    /// Before the answer, on hold, or during a fax.
    #[default]
    No,
    /// Only once it has begun to, because it may just be listening to the switch.
    OnceHeard,
    Yes,
}

/// The gaps in one party's audio.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AudioGapDetector {
    expected: AudioExpectation,
    /// The arrival of the last packet, or the time since which audio is expected if that is later.
    last: Instant,
    /// The payload type and payload length of the last packet that was not an RFC 4733 event.
    last_payload: Option<(u8, u16)>,
    /// Whether a packet has arrived since audio is expected.
    is_heard: bool,
    /// The party has paused without a silence descriptor, and marked the next talkspurt.
    suppresses: bool,
    /// The call was taken over, and the party has not sent to this node yet.
    is_moving: bool,
    /// The arrival of the last RTCP packet; the clock's origin if there was none.
    reported: Instant,
    /// The packet count of the first sender report in the current pause.
    sent: Option<u32>,
    /// A later sender report has counted packets that never arrived.
    is_cut_off: bool,
    ended_gaps_ms: u32,
    lost_in_gaps: u32,
    /// The part of [`Self::muted_ms`] that preceded a hold.
    ended_muted_ms: u32,
}

impl AudioGapDetector {
    /// Whether a packet that arrives now ends a pause, and must first be given to [`Self::end_pause`].
    pub(super) const fn has_paused(&self, now: Instant) -> bool {
        now.as_micros() > self.last.as_micros() + MIN_AUDIO_PAUSE_US
    }

    pub(super) const fn record(&mut self, now: Instant, header: &RtpHeader, is_event: bool) {
        self.last = now;
        if !is_event {
            self.last_payload = Some((header.payload_type, header.payload.1 - header.payload.0));
        }
        (self.is_heard, self.is_moving) = (true, false);
    }

    /// Judges a pause by the packet that ends it: whether it is marked audio of the same stream, and the sequence
    /// numbers `missing` before it.
    #[cold]
    pub(super) fn end_pause(&mut self, now: Instant, has_marker: bool, missing: u16) {
        self.is_cut_off |= self.is_heard && missing >= OUTAGE_MIN_LOST_PACKETS;
        let is_talkspurt = has_marker && self.is_heard && !self.is_cut_off && self.expected != AudioExpectation::No;
        self.suppresses |= is_talkspurt && !self.has_announced_silence();
        if let Some(gap) = self.gap(now).filter(|_| !is_talkspurt && !self.is_moving && !self.may_be_muted(now)) {
            self.add(gap);
            self.lost_in_gaps = self.lost_in_gaps.saturating_add(missing.into());
        }
        (self.sent, self.is_cut_off) = (None, false);
    }

    /// Records an RTCP packet, with the sender's packet count if it has a readable sender report.
    pub(super) fn record_report(&mut self, now: Instant, sent: Option<u32>) {
        self.reported = now;
        if let Some(sent) = sent.filter(|_| self.has_paused(now)) {
            self.is_cut_off |=
                sent.saturating_sub(*self.sent.get_or_insert(sent)) >= u32::from(OUTAGE_MIN_LOST_PACKETS);
        }
    }

    /// Starts or stops expecting audio.
    pub(super) fn expect(&mut self, now: Instant, expected: AudioExpectation) {
        if expected != self.expected {
            self.add(self.open_gap(now).unwrap_or_default());
            self.ended_muted_ms = self.muted_ms(now);
            (self.expected, self.last, self.is_heard) = (expected, now, false);
            (self.sent, self.is_cut_off) = (None, false);
        }
    }

    /// Notes a takeover. The wait for the party's first packet is then not its gap, unless none ever arrives.
    pub(super) const fn await_move(&mut self) {
        self.is_moving = self.last_payload.is_none();
    }

    /// Forgets the gaps so far, but not how the party behaves.
    pub(super) const fn restart(&mut self) {
        (self.expected, self.ended_gaps_ms, self.lost_in_gaps, self.ended_muted_ms) = (AudioExpectation::No, 0, 0, 0);
    }

    /// Skips the time in which the relay read no packets, and returns how much of the party's audio that held up.
    pub(super) fn skip_stall(&mut self, now: Instant, since: Instant) -> Duration {
        if self.expected == AudioExpectation::No || self.has_paused(since) {
            return Duration::ZERO;
        }
        now.since(std::mem::replace(&mut self.last, now))
    }

    /// The length of the gap that has not ended yet, if there is one.
    pub(super) fn open_gap(&self, now: Instant) -> Option<Duration> {
        self.open_pause(now).filter(|_| !self.is_in_doubt(now))
    }

    /// The pauses up to a hold or until `now` that may be either muting or a fault, in milliseconds. They are no gaps.
    pub(super) fn muted_ms(&self, now: Instant) -> u32 {
        self.ended_muted_ms.saturating_add(self.open_pause(now).filter(|_| self.is_in_doubt(now)).map_or(0, millis))
    }

    fn open_pause(&self, now: Instant) -> Option<Duration> {
        self.gap(now).filter(|gap| !self.is_heard || *gap >= MIN_FINAL_AUDIO_GAP)
    }

    /// Whether the party may be muted, or the report that would show it is not due yet.
    fn is_in_doubt(&self, now: Instant) -> bool {
        let is_reporting = self.reported != Instant::ORIGIN && now.since(self.reported) <= MAX_USUAL_RTCP_INTERVAL;
        self.may_be_muted(now) || (is_reporting && self.is_heard && !self.is_cut_off)
    }

    /// The total length of the gaps that have ended, in milliseconds.
    pub(super) const fn ended_gaps_ms(&self) -> u32 {
        self.ended_gaps_ms
    }

    /// The packets that were lost during gaps.
    pub(super) const fn lost_in_gaps(&self) -> u32 {
        self.lost_in_gaps
    }

    fn gap(&self, now: Instant) -> Option<Duration> {
        let is_expected =
            self.expected == AudioExpectation::Yes || (self.expected == AudioExpectation::OnceHeard && self.is_heard);
        Some(now.since(self.last)).filter(|gap| is_expected && *gap >= MIN_AUDIO_GAP && !self.is_deliberate(now))
    }

    /// Whether the party has gone over to sending only RTCP. A muted phone may do that, but so does a gateway that has
    /// lost its own source of audio. The pause therefore stays in doubt until the audio resumes.
    fn may_be_muted(&self, now: Instant) -> bool {
        self.is_heard && self.has_paused(self.reported) && !self.has_failed(now)
    }

    /// Whether the party is silent by choice, as far as its packets show.
    fn is_deliberate(&self, now: Instant) -> bool {
        // Its silence descriptor may have gone to the former node.
        let has_moved_in_pause = self.is_moving && self.has_paused(self.reported);
        !self.has_failed(now) && (has_moved_in_pause || self.suppresses || self.has_announced_silence())
    }

    /// Whether the party's packets are known to be missing, or its RTCP has stopped too.
    fn has_failed(&self, now: Instant) -> bool {
        self.is_cut_off || (self.reported != Instant::ORIGIN && now.since(self.reported) > RTCP_SILENCE_TIMEOUT)
    }

    /// Whether the last packet was comfort noise (RFC 3389), or ended in a codec's own silence descriptor.
    fn has_announced_silence(&self) -> bool {
        self.last_payload.is_some_and(|(payload_type, length)| {
            // Annex B appends two bytes to any speech frames (RFC 3551 §4.5.6).
            let is_annex_b = payload_type == G729_PAYLOAD_TYPE && length % MIN_SPEECH_PAYLOAD_BYTES == 2;
            payload_type == COMFORT_NOISE_PAYLOAD_TYPE || length < MIN_SPEECH_PAYLOAD_BYTES || is_annex_b
        })
    }

    fn add(&mut self, gap: Duration) {
        self.ended_gaps_ms = self.ended_gaps_ms.saturating_add(millis(gap));
    }
}

pub(super) fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
