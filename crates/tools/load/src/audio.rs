//! Audio legs that send a tone every 20 ms and verify the tone that they receive. Each leg has its own socket, like a
//! real phone, which exposes a relay that mixes up ports. Independent of SIP.

mod g711;
mod receiver;
mod tone;

pub use tone::Tone;

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crate::histogram::Histogram;
use crate::net::Poller;
use crate::{AudioReport, Codec};
use receiver::RtpToneVerifier;
use srtp::{IndexSnapshot, Keys, MAX_TRAILER_BYTES, Protector, Unprotector};
use tone::SAMPLES_PER_SECOND;

/// Samples in a packet of 20 ms.
const FRAME_SAMPLES: usize = 160;
/// The resolution of the send schedule in microseconds. It is fine-grained so that packets are spread out as on a real
/// network.
const RTP_SEND_TICK_US: u64 = 100;
/// Ticks between two packets of a leg (20 ms), which is also the number of slots in the send wheel.
const PACKET_INTERVAL_TICKS: u64 = 200;
/// Ticks per second. Packets delayed longer than this by a stall of the thread are never sent.
const MAX_RTP_SEND_LAG_TICKS: u64 = 10_000;
/// The first and the last port tried for RTP, even ones only.
const RTP_PORT_RANGE: (u16, u16) = (16_384, 65_000);
/// A leg that has received nothing for this many microseconds counts as silent.
const SILENCE_THRESHOLD_US: u64 = 200_000;

/// A leg of a call. It is valid until it is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LegId(usize);

/// All legs of one thread.
pub struct AudioLegs {
    legs: Vec<Option<AudioLeg>>,
    free: Vec<usize>,
    /// Which legs send in which tick of the period.
    slots: Vec<Vec<usize>>,
    /// The last tick of the send schedule whose packets were sent.
    sent_until: u64,
    next_port: u16,
    poller: Poller,
    tokens: Vec<u64>,
    tones: tone::ToneCache,
    gaps: Histogram,
    moved_gaps: Histogram,
    report: AudioReport,
}

struct AudioLeg {
    socket: UdpSocket,
    port: u16,
    far: Option<SocketAddr>,
    codec: Codec,
    sender: Option<RtpToneSender>,
    receiver: Option<RtpToneVerifier>,
    slot: Option<usize>,
    moved: bool,
    guard: Option<Box<SrtpState>>,
}

/// The SRTP state of an encrypted leg.
struct SrtpState {
    theirs: Keys,
    protector: Protector,
    unprotector: Unprotector,
}

struct RtpToneSender {
    samples: Arc<[u8]>,
    position: usize,
    sequence: u16,
    timestamp: u32,
    ssrc: u32,
}

impl AudioLegs {
    /// Creates an empty set of legs.
    ///
    /// # Errors
    /// Fails if no file descriptor is available.
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            legs: Vec::new(),
            free: Vec::new(),
            slots: (0..PACKET_INTERVAL_TICKS).map(|_| Vec::new()).collect(),
            sent_until: 0,
            next_port: RTP_PORT_RANGE.0,
            poller: Poller::new(1024)?,
            tokens: Vec::new(),
            tones: tone::ToneCache::default(),
            gaps: Histogram::default(),
            moved_gaps: Histogram::default(),
            report: AudioReport::default(),
        })
    }

    /// Opens a leg with its own socket on `ip`. It neither sends nor listens yet.
    ///
    /// # Errors
    /// Fails if no port or file descriptor is available.
    pub fn open(&mut self, ip: IpAddr) -> io::Result<LegId> {
        let socket = self.bind(ip)?;
        socket.set_nonblocking(true)?;
        let port = socket.local_addr()?.port();
        let at = self.free.pop().unwrap_or(self.legs.len());
        self.poller.add(&socket, at as u64)?;
        let (far, sender, receiver, slot, guard) = (None, None, None, None, None);
        let leg = AudioLeg { socket, port, far, codec: Codec::Pcma, sender, receiver, slot, moved: false, guard };
        if at == self.legs.len() {
            self.legs.push(Some(leg));
        } else {
            self.legs[at] = Some(leg);
        }
        Ok(LegId(at))
    }

    fn bind(&mut self, ip: IpAddr) -> io::Result<UdpSocket> {
        let mut refused = io::ErrorKind::AddrNotAvailable.into();
        for _ in 0..1000 {
            let port = self.next_port;
            self.next_port = if port >= RTP_PORT_RANGE.1 { RTP_PORT_RANGE.0 } else { port + 2 };
            match UdpSocket::bind((ip, port)) {
                Ok(socket) => return Ok(socket),
                Err(error) => refused = error,
            }
        }
        Err(refused)
    }

    /// The port of a leg; 0 where it was closed.
    #[must_use]
    pub fn port(&self, leg: LegId) -> u16 {
        self.legs[leg.0].as_ref().map_or(0, |leg| leg.port)
    }

    /// Sets a leg's destination, the tone that it sends and the tone that it expects. Calling it again changes the
    /// address and keeps the streams, unless the codec changed.
    pub fn start(&mut self, leg: LegId, far: SocketAddr, codec: Codec, plays: Tone, hears: Tone, now: u64) {
        let Some(open) = &mut self.legs[leg.0] else { return };
        open.far = Some(far);
        if open.sender.is_some() && open.codec == codec {
            return;
        }
        if open.sender.is_none() {
            self.report.legs += 1;
        }
        open.codec = codec;
        let number = u32::try_from(leg.0).unwrap_or(0);
        open.sender = Some(RtpToneSender {
            samples: self.tones.samples(plays, codec),
            position: plays.start(),
            sequence: (now / 1000) as u16,
            timestamp: (now as u32).wrapping_mul(2_654_435_761),
            ssrc: (now as u32).rotate_left(16) ^ number.wrapping_mul(2_246_822_519),
        });
        open.receiver = Some(RtpToneVerifier::new(self.tones.samples(hears, codec), codec.payload_type()));
    }

    /// Enables SRTP on a leg: it sends with the keys `ours` and accepts only packets protected with `theirs`.
    pub fn protect(&mut self, leg: LegId, ours: &Keys, theirs: &Keys) {
        let Some(open) = &mut self.legs[leg.0] else { return };
        if open.guard.as_ref().is_some_and(|guard| guard.theirs == *theirs) {
            return;
        }
        let (begin, now) = (IndexSnapshot::default(), primitives::clock::Wall::default());
        let (protector, unprotector) = (Protector::new(ours), Unprotector::new(theirs, &begin, now));
        open.guard = Some(Box::new(SrtpState { theirs: theirs.clone(), protector, unprotector }));
    }

    /// Marks a leg whose far end moved to another address, so that its gap is reported separately.
    pub fn moves(&mut self, leg: LegId) {
        if let Some(open) = &mut self.legs[leg.0] {
            open.moved = true;
        }
    }

    /// Starts sending on a leg at `now`.
    pub fn speak(&mut self, leg: LegId, now: u64) {
        let Some(open) = &mut self.legs[leg.0] else { return };
        if open.slot.is_none() {
            let slot = usize::try_from((now / RTP_SEND_TICK_US + 1) % PACKET_INTERVAL_TICKS).unwrap_or(0);
            open.slot = Some(slot);
            self.slots[slot].push(leg.0);
        }
    }

    /// Ends a leg at `now` and adds its receive statistics to the report.
    pub fn close(&mut self, leg: LegId, now: u64) {
        let Some(mut closed) = self.legs[leg.0].take() else { return };
        self.free.push(leg.0);
        if let Some(slot) = closed.slot {
            self.slots[slot].retain(|&at| at != leg.0);
        }
        let Some(receiver) = &mut closed.receiver else { return };
        let lost = self.report.packets_lost;
        match receiver.end(now, &mut self.report) {
            Some(gap) => {
                self.gaps.record(gap / 1000);
                if closed.moved {
                    self.report.moved_lost += self.report.packets_lost - lost;
                    self.moved_gaps.record(gap / 1000);
                }
            }
            None => self.report.silent_legs += 1,
        }
    }

    /// Sends the packets due at `now` (microseconds on the calling code's clock) and processes received ones. Call it
    /// at least once per millisecond.
    pub fn step(&mut self, now: u64) {
        let until = now / RTP_SEND_TICK_US;
        let pause_ms = until.saturating_sub(self.sent_until) * RTP_SEND_TICK_US / 1000;
        self.report.own_pause_ms = self.report.own_pause_ms.max(pause_ms);
        self.sent_until = self.sent_until.max(until.saturating_sub(MAX_RTP_SEND_LAG_TICKS));
        while self.sent_until < until {
            self.sent_until += 1;
            self.send_slot(usize::try_from(self.sent_until % PACKET_INTERVAL_TICKS).unwrap_or(0));
        }
        self.hear(now);
    }

    fn send_slot(&mut self, slot: usize) {
        for &at in &self.slots[slot] {
            let Some(leg) = &mut self.legs[at] else { continue };
            let (Some(far), Some(sender)) = (leg.far, &mut leg.sender) else { continue };
            let (mut packet, mut length) = (sender.next_packet(leg.codec), 12 + FRAME_SAMPLES);
            if let Some(guard) = &mut leg.guard {
                length = guard.protector.seal_rtp(&mut packet, length).unwrap_or(0);
            }
            match leg.socket.send_to(&packet[..length], far) {
                Ok(_) => self.report.packets_sent += 1,
                Err(_) => self.report.send_errors += 1,
            }
        }
    }

    fn hear(&mut self, now: u64) {
        let mut buffer = [0; 2048];
        loop {
            self.tokens.clear();
            self.poller.wait(Duration::ZERO, &mut self.tokens);
            for &token in &self.tokens {
                let Some(leg) = usize::try_from(token).ok().and_then(|at| self.legs[at].as_mut()) else { continue };
                let Ok((mut length, _)) = leg.socket.recv_from(&mut buffer) else { continue };
                if let Some(guard) = &mut leg.guard {
                    // A packet that fails decryption becomes empty and counts as foreign.
                    length = guard.unprotector.open_rtp(&mut buffer[..length]).unwrap_or(0);
                }
                match &mut leg.receiver {
                    Some(receiver) => receiver.on_datagram(now, &buffer[..length], &mut self.report),
                    None => self.report.packets_early += 1,
                }
            }
            if self.tokens.is_empty() {
                return;
            }
        }
    }

    /// How many open legs have received a packet recently.
    #[must_use]
    pub fn legs_hearing(&self, now: u64) -> u64 {
        let hearing = |leg: &&AudioLeg| {
            let last = leg.receiver.as_ref().and_then(|receiver| receiver.last_at);
            last.is_some_and(|last| now.saturating_sub(last) < SILENCE_THRESHOLD_US)
        };
        self.legs.iter().flatten().filter(hearing).count() as u64
    }

    /// The counts so far. Losses and gaps cover only closed legs.
    #[must_use]
    pub fn report(&self) -> AudioReport {
        let (longest_gap_ms, moved_gap_ms) = (self.gaps.quantiles(), self.moved_gaps.quantiles());
        AudioReport { longest_gap_ms, moved_gap_ms, ..self.report.clone() }
    }
}

impl RtpToneSender {
    /// The next packet, with space for the SRTP trailer.
    fn next_packet(&mut self, codec: Codec) -> [u8; 12 + FRAME_SAMPLES + MAX_TRAILER_BYTES] {
        let mut packet = [0; 12 + FRAME_SAMPLES + MAX_TRAILER_BYTES];
        packet[0] = 0x80;
        packet[1] = codec.payload_type();
        packet[2..4].copy_from_slice(&self.sequence.to_be_bytes());
        packet[4..8].copy_from_slice(&self.timestamp.to_be_bytes());
        packet[8..12].copy_from_slice(&self.ssrc.to_be_bytes());
        packet[12..12 + FRAME_SAMPLES].copy_from_slice(&self.samples[self.position..self.position + FRAME_SAMPLES]);
        self.sequence = self.sequence.wrapping_add(1);
        self.timestamp = self.timestamp.wrapping_add(FRAME_SAMPLES as u32);
        self.position = (self.position + FRAME_SAMPLES) % SAMPLES_PER_SECOND;
        packet
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn talk(audio: &mut AudioLegs, legs: [LegId; 2], ends: [u64; 2]) {
        let ip = IpAddr::from([127, 0, 0, 1]);
        let far = |leg| SocketAddr::new(ip, audio.port(leg));
        let (a, b) = (far(legs[0]), far(legs[1]));
        audio.start(legs[0], b, Codec::Pcma, Tone::new(ends[0]), Tone::new(ends[1]), 0);
        audio.start(legs[1], a, Codec::Pcma, Tone::new(1), Tone::new(0), 0);
        legs.iter().for_each(|&leg| audio.speak(leg, 0));
        for millisecond in 0..=1000 {
            audio.step(millisecond * 1000);
        }
        legs.iter().for_each(|&leg| audio.close(leg, 1_000_000));
    }

    #[test]
    fn two_legs_hear_each_other_s_tone() {
        let mut audio = AudioLegs::new().expect("a poller");
        let legs = [(); 2].map(|()| audio.open(IpAddr::from([127, 0, 0, 1])).expect("a port"));
        talk(&mut audio, legs, [0, 1]);
        let report = audio.report();
        assert!(report.is_clean(), "{report}");
        assert_eq!((report.packets_sent, report.packets_received, report.legs), (100, 100, 2));
        assert_eq!(report.longest_gap_ms.max, 20);
    }

    #[test]
    fn legs_that_encrypt_hear_each_other_and_nothing_plain() {
        let keys =
            [7, 8].map(|byte| Keys::from_bytes(srtp::Suite::AesCm128HmacSha1_80, &[byte; 30]).expect("30 bytes"));
        for (both, heard) in [(true, 100), (false, 50)] {
            let mut audio = AudioLegs::new().expect("a poller");
            let legs = [(); 2].map(|()| audio.open(IpAddr::from([127, 0, 0, 1])).expect("a port"));
            audio.protect(legs[0], &keys[0], &keys[1]);
            if both {
                audio.protect(legs[1], &keys[1], &keys[0]);
            }
            talk(&mut audio, legs, [0, 1]);
            let report = audio.report();
            assert_eq!((report.is_clean(), report.packets_received), (both, heard), "{report}");
        }
    }

    #[test]
    fn leg_that_receives_its_own_tone_reports_an_error() {
        let mut audio = AudioLegs::new().expect("a poller");
        let legs = [(); 2].map(|()| audio.open(IpAddr::from([127, 0, 0, 1])).expect("a port"));
        talk(&mut audio, legs, [0, 0]);
        assert_eq!(audio.report().bad_packets, 50);
    }
}
