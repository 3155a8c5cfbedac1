//! The audio of a handset's call: its SDP, and the RTP that it sends and receives.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use srtp::{IndexSnapshot, Keys, Protector, Unprotector};

use super::{Dtmf, HandsetOptions};
use crate::audio::{self, FRAME_SAMPLES};
use crate::datagram::media_address;

const PACKET_TIME: Duration = Duration::from_millis(20);
const SRTP_SUITE: &str = "AES_CM_128_HMAC_SHA1_80";
/// The payload type of `telephone-event` in its offers.
const DTMF_PAYLOAD_TYPE: u8 = 101;
/// The keys in the order of their event codes (RFC 4733 §3.2).
const EVENT_KEYS: &str = "0123456789*#ABCD";
/// The packets for which a key is pressed, and those of the pause after it.
const KEY_PRESS_PACKETS: usize = 5;
const KEY_PAUSE_PACKETS: usize = 5;
/// How often the end of an event is retransmitted, at the usual interval (RFC 4733 §2.5.1.4).
const REPEATED_ENDS: usize = 2;

/// An RTP packet that a handset has received.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields of RFC 3550 §5.1")]
pub struct ReceivedPacket {
    /// When it arrived.
    pub at: Instant,
    pub payload_type: u8,
    pub sequence: u16,
    pub timestamp: u32,
    pub ssrc: u32,
    /// The decoded audio; empty unless it is in the handset's codec.
    pub samples: Vec<i16>,
    /// The key, if it is an RFC 4733 event.
    pub key: Option<char>,
}

/// What is sent in one interval of 20 ms.
enum Frame {
    Audio(Vec<i16>),
    /// A key that has already been pressed for this many intervals.
    Event(char, usize),
}

/// One call's audio.
pub(super) struct Stream {
    pub(super) options: HandsetOptions,
    pub(super) holds: bool,
    pub(super) received: Vec<ReceivedPacket>,
    socket: UdpSocket,
    /// The version and the media section of its last SDP.
    described: (u32, String),
    /// Where the other party receives; `None` while it does not.
    far: Option<SocketAddr>,
    events: u8,
    keys: Keys,
    protector: Protector,
    unprotector: Option<(Keys, Unprotector)>,
    queue: VecDeque<Frame>,
    due: Instant,
    sequence: u16,
    /// The intervals since the start.
    intervals: usize,
}

impl Stream {
    pub(super) fn new(ip: IpAddr, options: HandsetOptions) -> Self {
        let socket = UdpSocket::bind((ip, 0)).expect("a free port");
        socket.set_nonblocking(true).expect("settable");
        let material = socket.local_addr().expect("bound").port().to_be_bytes().repeat(15);
        let keys = Keys::from_bytes(SRTP_SUITE.parse().expect("a known suite"), &material).expect("30 bytes");
        Self {
            options,
            holds: false,
            received: Vec::new(),
            socket,
            described: (0, String::new()),
            far: None,
            events: DTMF_PAYLOAD_TYPE,
            protector: Protector::new(&keys),
            keys,
            unprotector: None,
            queue: VecDeque::new(),
            due: Instant::now(),
            sequence: 1,
            intervals: 0,
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.socket.local_addr().expect("bound")
    }

    /// Whether a message has no SDP, or SDP with the handset's codec.
    pub(super) fn supports(&self, message: &str) -> bool {
        let number = self.options.codec.number().to_string();
        after(message, "m=audio ").is_none_or(|line| line.split(' ').skip(2).any(|format| format == number))
    }

    /// Its offer, or its answer to `offer`.
    pub(super) fn describe(&mut self, offer: Option<&str>) -> String {
        let (HandsetOptions { codec, events, srtp, .. }, address) = (self.options, self.address());
        let offered = |attribute: &str| offer.is_some_and(|offer| offer.contains(attribute));
        let direction = match (!offered("a=sendonly"), !offered("a=recvonly") && !self.holds) {
            _ if offered("a=inactive") => "inactive",
            (true, true) => "sendrecv",
            (true, false) => "sendonly",
            (false, true) => "recvonly",
            (false, false) => "inactive",
        };
        let mut media = format!("{} {}", if srtp { "RTP/SAVP" } else { "RTP/AVP" }, codec.number());
        if events && offer.is_none_or(|offer| event_number(offer).is_some()) {
            let _ = write!(media, " {0}\r\na=rtpmap:{0} telephone-event/8000", self.events);
        }
        if srtp {
            let tag = offer.and_then(crypto).map_or("1", |(tag, _)| tag);
            let _ = write!(media, "\r\na=crypto:{tag} {SRTP_SUITE} {}", self.keys.to_sdes());
        }
        let media = format!("m=audio {} {media}\r\na={direction}\r\n", address.port());
        self.described = (self.described.0 + u32::from(media != self.described.1), media);
        let (ip, (version, media)) = (address.ip(), &self.described);
        format!("v=0\r\no=- 1 {version} IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n{media}")
    }

    /// Applies the other party's SDP, if the message has any.
    pub(super) fn accept(&mut self, message: &str) {
        let Some(far) = media_address(message) else { return };
        self.far = Some(far).filter(|_| !message.contains("a=sendonly") && !message.contains("a=inactive"));
        self.events = event_number(message).unwrap_or(self.events);
        if let Some((_, keys)) = crypto(message)
            && self.unprotector.as_ref().is_none_or(|(known, _)| *known != keys)
        {
            let unprotector = Unprotector::new(&keys, &IndexSnapshot::default(), primitives::clock::Wall(0));
            self.unprotector = Some((keys, unprotector));
        }
    }

    pub(super) fn play_audio(&mut self, samples: &[i16]) {
        let padded =
            |frame: &[i16]| Frame::Audio(frame.iter().copied().chain([0; FRAME_SAMPLES]).take(FRAME_SAMPLES).collect());
        self.queue.extend(samples.chunks(FRAME_SAMPLES).map(padded));
    }

    /// Queues a key's events or tones, or silence of the same length, and a pause.
    pub(super) fn press(&mut self, key: char, methods: &[Dtmf]) {
        if methods.contains(&Dtmf::Events) {
            self.queue.extend((0..KEY_PRESS_PACKETS + REPEATED_ENDS).map(|interval| Frame::Event(key, interval)));
        } else {
            let pair = audio::key_frequencies(key);
            let frequencies = if methods.contains(&Dtmf::Tones) { &pair[..] } else { &[] };
            self.play_audio(
                &(0..KEY_PRESS_PACKETS * FRAME_SAMPLES)
                    .map(|index| audio::tone_sample(frequencies, index))
                    .collect::<Vec<_>>(),
            );
        }
        self.play_audio(&[0; KEY_PAUSE_PACKETS * FRAME_SAMPLES]);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// The received events. The packets of one event share a timestamp.
    pub(super) fn event_digits(&self) -> String {
        let event = |packet: &ReceivedPacket| Some((packet.ssrc, packet.timestamp, packet.key?));
        let mut events: Vec<_> = self.received.iter().filter_map(event).collect();
        events.dedup();
        events.into_iter().map(|(_, _, key)| key).collect()
    }

    pub(super) fn poll(&mut self, sends: bool) {
        let mut buffer = [0; 2048];
        while let Ok(length) = self.socket.recv(&mut buffer) {
            self.receive(&mut buffer[..length]);
        }
        while self.due <= Instant::now() {
            let frame = self.queue.pop_front();
            if sends {
                self.send_frame(frame);
            }
            self.due += PACKET_TIME;
            self.intervals += 1;
        }
    }

    fn receive(&mut self, packet: &mut [u8]) {
        let length = match (&mut self.unprotector, self.options.srtp) {
            (_, false) => packet.len(),
            (Some((_, unprotector)), true) => unprotector.open_rtp(packet).unwrap_or(0),
            (None, true) => 0,
        };
        let Some((header, payload)) = packet[..length].split_first_chunk::<12>() else { return };
        let word = |at: usize| u32::from_be_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        let (payload_type, codec) = (header[1] & 0x7f, self.options.codec);
        let audio = if payload_type == codec.number() { payload } else { &[] };
        let event = payload.first().filter(|_| payload_type == self.events);
        self.received.push(ReceivedPacket {
            at: Instant::now(),
            payload_type,
            sequence: word(0) as u16,
            timestamp: word(4),
            ssrc: word(8),
            samples: audio.iter().map(|code| codec.decode(*code)).collect(),
            key: event.and_then(|code| EVENT_KEYS.chars().nth(usize::from(*code))),
        });
    }

    fn send_frame(&mut self, frame: Option<Frame>) {
        let (HandsetOptions { codec, tone_hz, .. }, start) = (self.options, self.intervals * FRAME_SAMPLES);
        let tone = || {
            Frame::Audio((start..start + FRAME_SAMPLES).map(|index| audio::tone_sample(&[tone_hz], index)).collect())
        };
        match frame.unwrap_or_else(tone) {
            Frame::Audio(samples) => {
                let payload: Vec<u8> = samples.into_iter().map(|sample| codec.encode(sample)).collect();
                self.send(codec.number(), start, &payload);
            }
            Frame::Event(key, interval) => {
                let code = EVENT_KEYS.find(key).expect("a key of the keypad") as u8;
                let [high, low] = (((interval + 1).min(KEY_PRESS_PACKETS) * FRAME_SAMPLES) as u16).to_be_bytes();
                let end = u8::from(interval + 1 >= KEY_PRESS_PACKETS) << 7;
                let kind = u8::from(interval == 0) << 7 | self.events;
                self.send(kind, start - interval * FRAME_SAMPLES, &[code, end | 10, high, low]);
            }
        }
    }

    /// `kind` is the marker bit and the payload type.
    fn send(&mut self, kind: u8, timestamp: usize, payload: &[u8]) {
        let Some(far) = self.far else { return };
        let (timestamp, ssrc) = ((timestamp as u32).to_be_bytes(), u32::from(self.address().port()).to_be_bytes());
        let mut packet = [&[0x80, kind][..], &self.sequence.to_be_bytes(), &timestamp, &ssrc, payload].concat();
        self.sequence = self.sequence.wrapping_add(1);
        let mut length = packet.len();
        if self.options.srtp {
            packet.resize(length + srtp::MAX_TRAILER_BYTES, 0);
            length = self.protector.seal_rtp(&mut packet, length).expect("there is room for the trailer");
        }
        let _ = self.socket.send_to(&packet[..length], far);
    }
}

/// The rest of the first line that starts with `prefix`.
fn after<'m>(message: &'m str, prefix: &str) -> Option<&'m str> {
    message.lines().find_map(|line| line.strip_prefix(prefix))
}

fn event_number(message: &str) -> Option<u8> {
    message.lines().find_map(|line| line.strip_prefix("a=rtpmap:")?.strip_suffix(" telephone-event/8000")?.parse().ok())
}

/// The tag and the keys of the `a=crypto` line with the handset's suite.
fn crypto(message: &str) -> Option<(&str, Keys)> {
    let mut lines = message.lines().filter_map(|line| line.strip_prefix("a=crypto:")?.split_once(SRTP_SUITE));
    let keys = |parameters: &str| Keys::from_sdes(SRTP_SUITE.parse().ok()?, parameters.split_whitespace().next()?).ok();
    lines.find_map(|(tag, parameters)| Some((tag.trim(), keys(parameters)?)))
}
