//! DTMF digits: collects them from all methods, each once, and paces them for the receiving party.

use crate::ReceivedRtpPacket;
use primitives::clock::Instant;
use std::collections::VecDeque;
use std::time::Duration;

/// The keys in the order of their RFC 4733 event codes.
const DTMF_KEYS: &[u8; 16] = b"0123456789*#ABCD";
/// A digit ends after this time without a packet, in case its end was lost.
const DTMF_END_TIMEOUT: Duration = Duration::from_millis(300);
/// The same digit by another method within this time is a copy. Some phones send both INFO and RFC 4733.
const DTMF_DUPLICATE_WINDOW: Duration = Duration::from_secs(1);
/// The most digits that wait to be sent to a party. Further ones are dropped.
const MAX_QUEUED_DIGITS: usize = 64;
/// How many RFC 4733 events are remembered, to recognise their late packets.
const MAX_RECENT_DTMF_EVENTS: usize = 8;
/// The limits of a sent digit's duration, and the pause after it, in milliseconds. Q.24 requires at least 40.
const MIN_DIGIT_MS: u32 = 60;
const MAX_DIGIT_MS: u32 = 10_000;
const INTER_DIGIT_MS: u32 = 60;

/// A complete DTMF digit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digit {
    /// The RFC 4733 event code, 0–15.
    pub code: u8,
    /// How long the key was pressed, in milliseconds.
    pub duration_ms: u32,
}

impl Digit {
    /// The event code of a key: `0`–`9`, `*`, `#` or `A`–`D` in either case.
    #[must_use]
    pub fn code_of(key: u8) -> Option<u8> {
        DTMF_KEYS.iter().position(|known| *known == key.to_ascii_uppercase()).map(|code| code as u8)
    }

    /// The digit's key; `None` for an event that is not a digit.
    #[must_use]
    pub fn key(self) -> Option<char> {
        DTMF_KEYS.get(usize::from(self.code)).copied().map(char::from)
    }
}

/// How a digit arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigitSource {
    Events,
    Info,
    Tones,
}

/// A key press that has not been sent completely.
struct KeyPress {
    digit: Digit,
    source: DigitSource,
    /// When its last packet arrived; `None` once it has ended.
    heard: Option<Instant>,
}

/// A received RFC 4733 event, as of its last packet.
#[derive(Clone, Copy)]
struct ReceivedDtmfEvent {
    /// `None` for an event that was relayed, which matches any source.
    ssrc: Option<u32>,
    timestamp: u32,
    code: u8,
    duration: u16,
    is_open: bool,
}

/// The next thing to send for the first waiting digit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DigitSendStep {
    pub(crate) code: u8,
    /// The part of the digit that was sent before, in milliseconds.
    pub(crate) offset_ms: u32,
    pub(crate) phase: DigitPhase,
}

/// The part of a digit that a [`DigitSendStep`] belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DigitPhase {
    Pressed,
    /// The last step of the digit.
    Released,
    /// The silence that separates the digit from the next.
    Pause,
}

/// The digits on their way from one party to the other.
#[derive(Default)]
pub(crate) struct DigitQueue {
    presses: VecDeque<KeyPress>,
    /// Recent digits whose copy by another method may still arrive.
    recent: VecDeque<(u8, DigitSource, Instant)>,
    /// The last RFC 4733 events, the latest first.
    events: VecDeque<ReceivedDtmfEvent>,
    /// The progress of the first press: when its next step is due, the milliseconds sent, and where its pause began.
    sending: Option<(Instant, u32, Option<u32>)>,
}

impl DigitQueue {
    /// Records the start of a digit, unless it is a copy of one that arrived by another method.
    pub(crate) fn start(&mut self, now: Instant, source: DigitSource, code: u8) {
        self.end(source);
        self.recent.retain(|(_, _, at)| now.since(*at) < DTMF_DUPLICATE_WINDOW);
        if let Some(at) = self.recent.iter().position(|(known, by, _)| *known == code && *by != source) {
            self.recent.remove(at);
        } else if self.presses.len() < MAX_QUEUED_DIGITS && self.recent.len() < MAX_QUEUED_DIGITS {
            self.recent.push_back((code, source, now));
            self.presses.push_back(KeyPress { digit: Digit { code, duration_ms: 0 }, source, heard: Some(now) });
        }
    }

    /// Records that the current digit from `source` has lasted `duration_ms` so far.
    pub(crate) fn extend(&mut self, now: Instant, source: DigitSource, duration_ms: u32) {
        let Some(press) = self.presses.iter_mut().find(|press| press.source == source && press.heard.is_some()) else {
            return;
        };
        (press.heard, press.digit.duration_ms) = (Some(now), press.digit.duration_ms.max(duration_ms));
        if let Some(recent) = self.recent.iter_mut().rfind(|(code, by, _)| (*code, *by) == (press.digit.code, source)) {
            recent.2 = now;
        }
    }

    /// Records the end of the current digit from `source`.
    pub(crate) fn end(&mut self, source: DigitSource) {
        self.presses.iter_mut().filter(|press| press.source == source).for_each(|press| press.heard = None);
    }

    /// Processes an RFC 4733 packet. All packets of an event have the same SSRC and timestamp (§2.5.1).
    /// Timestamps need not increase between events: some senders replay captured packets.
    pub(crate) fn handle_event(&mut self, now: Instant, packet: &ReceivedRtpPacket<'_>, clock_hz: u32) {
        let Some(&[code, flags, high, low]) = packet.payload.first_chunk() else { return };
        let (duration, is_end) = (u16::from_be_bytes([high, low]), flags & 0x80 != 0);
        let is_same_key =
            |event: &ReceivedDtmfEvent| event.code == code && event.ssrc.is_none_or(|it| it == packet.ssrc);
        let known = self.events.iter().position(|event| is_same_key(event) && event.timestamp == packet.timestamp);
        let was_open = self.events.front().is_some_and(|last| last.is_open);
        let is_new = match (known, self.events.front().copied().filter(is_same_key)) {
            (Some(0), _) => false,
            // A retransmitted end may arrive after the next event has begun.
            (Some(_), _) if is_end || was_open => return,
            // A long event continues in a new segment (§2.5.1.3), and some senders advance the timestamp by mistake.
            (None, Some(last)) if !packet.marker => {
                let advance = packet.timestamp.wrapping_sub(last.timestamp);
                if advance.wrapping_neg() <= last.duration.into() {
                    return;
                }
                !(was_open && (advance == u32::from(u16::MAX) || duration > last.duration))
            }
            (Some(_) | None, _) => true,
        };
        if known == Some(0) {
            self.events.pop_front();
        }
        let (ssrc, timestamp, is_open) = (Some(packet.ssrc), packet.timestamp, !is_end && (is_new || was_open));
        self.events.truncate(MAX_RECENT_DTMF_EVENTS - 1);
        self.events.push_front(ReceivedDtmfEvent { ssrc, timestamp, code, duration, is_open });
        if is_new {
            self.start(now, DigitSource::Events, code);
        }
        self.extend(now, DigitSource::Events, u32::from(duration) * 1000 / clock_hz.max(1));
        if is_end {
            self.end(DigitSource::Events);
        }
    }

    /// Records an event that has reached the receiver by other means.
    pub(crate) fn note_relayed_event(&mut self, at: Instant, code: u8, timestamp: u32) {
        self.events = [ReceivedDtmfEvent { ssrc: None, timestamp, code, duration: 0, is_open: false }].into();
        self.recent = [(code, DigitSource::Events, at)].into();
    }

    /// Ends the digits whose sender has gone silent.
    pub(crate) fn expire(&mut self, now: Instant) {
        for press in &mut self.presses {
            press.heard.take_if(|heard| now.since(*heard) >= DTMF_END_TIMEOUT);
        }
    }

    /// Takes the first digit if it is complete, for a receiver of INFO.
    pub(crate) fn take_complete(&mut self) -> Option<Digit> {
        self.sending = None;
        let Digit { code, duration_ms } = self.presses.pop_front_if(|press| press.heard.is_none())?.digit;
        Some(Digit { code, duration_ms: duration_ms.clamp(MIN_DIGIT_MS, MAX_DIGIT_MS) })
    }

    /// The next step of `step_ms` milliseconds that is due, for a receiver of events or tones. A digit is sent while
    /// its key is still pressed.
    pub(crate) fn poll_step(&mut self, now: Instant, step_ms: u32) -> Option<DigitSendStep> {
        let press = self.presses.front()?;
        let (due, offset_ms, mut paused) = *self.sending.get_or_insert((now, 0, None));
        if now < due {
            return None;
        }
        let sent_ms = offset_ms + step_ms;
        let is_complete = press.heard.is_none() && sent_ms >= press.digit.duration_ms.max(MIN_DIGIT_MS);
        let phase = match paused {
            Some(since_ms) if offset_ms - since_ms >= INTER_DIGIT_MS => {
                self.presses.pop_front();
                self.sending = None;
                return self.poll_step(now, step_ms);
            }
            Some(_) => DigitPhase::Pause,
            None if is_complete || sent_ms >= MAX_DIGIT_MS => {
                paused = Some(sent_ms);
                DigitPhase::Released
            }
            None => DigitPhase::Pressed,
        };
        self.sending = Some((due + Duration::from_millis(step_ms.into()), sent_ms, paused));
        Some(DigitSendStep { code: press.digit.code, offset_ms, phase })
    }

    /// Whether a digit is being sent as events or tones, which replace the audio.
    pub(crate) const fn is_sending(&self) -> bool {
        self.sending.is_some()
    }

    /// Whether a digit is being sent and has not reached its pause.
    pub(crate) const fn is_pressed(&self) -> bool {
        matches!(self.sending, Some((_, _, None)))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let expiry = || self.presses.front()?.heard.map(|heard| heard + DTMF_END_TIMEOUT);
        self.sending.map(|(due, ..)| due).or_else(expiry)
    }
}
