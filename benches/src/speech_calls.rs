//! Calls with real speech for the benchmarks of media services. The cost of a codec depends on the signal.
//!
//! The callers send PCMA. The callees return each packet as it is, so they support any codec. Each side has one socket
//! for all its calls, which the switch's port tells apart.

use anyhow::{Context, Result, ensure};
use audio_codec::pcma::{PcmaDecoder, PcmaEncoder};
use audio_codec::pcmu::PcmuDecoder;
use audio_codec::{Decoder as _, Encoder as _};
use sip_agent::{DialogId, Endpoint, Flow, Message, Script, UserAgent, sdp};
use std::collections::HashSet;
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use crate::process::Process;
use crate::signalling::ends;

const PACKET_TIME: Duration = Duration::from_millis(20);
const FRAME_SAMPLES: usize = 160;
/// The most packets that are sent without receiving any.
const MAX_BURST_PACKETS: usize = 50;
/// The longest wait before the sockets are read again.
const POLL_INTERVAL: Duration = Duration::from_micros(50);
/// The least that a packet takes of a socket's receive buffer, with the kernel's overhead.
const QUEUED_PACKET_BYTES: usize = 768;
/// How long a call may take to be answered.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(6);
/// The time before the measurement starts.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The built-in prompts, at 8 kHz.
pub(crate) fn speech() -> Vec<i16> {
    let prompts =
        ["unknown-number", "no-credit", "not-allowed", "low-balance"].into_iter().filter_map(prompts::built_in);
    let ulaw: Vec<u8> = prompts.flat_map(|prompt| prompt.ulaw().to_vec()).collect();
    let mut samples = vec![0; ulaw.len()];
    PcmuDecoder::new().decode_into(&ulaw, &mut samples).expect("one sample per byte");
    samples
}

/// The `a=rtpmap` value of a codec in an offer.
pub(crate) fn offered<'s>(offer: &'s str, codec: &str) -> Result<&'s str> {
    let mut formats = offer.lines().filter_map(|line| line.strip_prefix("a=rtpmap:"));
    formats.find(|format| format.contains(&format!(" {codec}/"))).with_context(|| format!("no {codec} in {offer}"))
}

/// Where the sender of some SDP receives RTP.
pub(crate) fn media_address(sdp: &str) -> Result<SocketAddr> {
    sdp::media_address(sdp).with_context(|| format!("no audio in {sdp}"))
}

/// The result of talking for a while.
pub(crate) struct SpeechStats {
    /// The switch's CPU time per 20 ms of one call, in microseconds.
    pub(crate) cpu_us: f64,
    /// The share of the expected audio that reached the callers.
    pub(crate) delivered: f64,
    /// The share of the expected audio that the callers sent and the switch read. An announcement is delivered without
    /// it.
    pub(crate) consumed: f64,
    /// What the first caller sent and received, packet by packet.
    sent: Vec<Instant>,
    received: Vec<(Instant, Vec<u8>)>,
}

impl SpeechStats {
    /// The percentage of the expected audio that was not read or not delivered, whichever is more.
    pub(crate) fn lost_percent(&self) -> f64 {
        (1.0 - self.consumed.min(self.delivered)).max(0.0) * 100.0
    }

    /// The delay of the speech in one direction in milliseconds: half of the median round trip, with the look-ahead of
    /// codecs and filters.
    pub(crate) fn delay_ms(&self) -> f64 {
        let alaw: Vec<u8> = self.received.iter().flat_map(|(_, payload)| payload.iter().copied()).collect();
        let (spoken, mut heard) = (speech(), vec![0; alaw.len()]);
        PcmaDecoder::new().decode_into(&alaw, &mut heard).expect("one sample per byte");
        let similarity = |lag: &usize| {
            let products = spoken.iter().zip(heard.iter().skip(*lag)).map(|(a, b)| i64::from(*a) * i64::from(*b));
            products.sum::<i64>().abs()
        };
        let lag = (0..5 * FRAME_SAMPLES).max_by_key(similarity).unwrap_or(0);
        let mut trips: Vec<_> = self.sent.iter().zip(&self.received).map(|(sent, (at, _))| *at - *sent).collect();
        trips.sort_unstable();
        f64::midpoint(trips.get(trips.len() / 2).map_or(f64::NAN, Duration::as_secs_f64) * 1e3, lag as f64 / 8.0)
    }
}

/// The callers and the callees.
pub(crate) struct Parties {
    caller: UserAgent<()>,
    callee: UserAgent<Callee>,
    rtp: [UdpSocket; 2],
}

impl Parties {
    pub(crate) fn bind() -> Result<Self> {
        let rtp = |address: SocketAddr| -> Result<UdpSocket> {
            let socket = UdpSocket::bind((address.ip(), 4000))?;
            socket2::SockRef::from(&socket).set_recv_buffer_size(8 << 20)?;
            socket.set_nonblocking(true)?;
            Ok(socket)
        };
        let (caller, callee) = ends();
        let rtp = [rtp(caller)?, rtp(callee)?];
        let script = Callee { media: rtp[1].local_addr()?, codec: None };
        let callee = UserAgent::start(Endpoint::bind(callee, "callee")?, script);
        Ok(Self { caller: UserAgent::start(Endpoint::bind(caller, "caller")?, ()), callee, rtp })
    }

    /// Where the callers and the callees receive RTP.
    pub(crate) fn media(&self) -> Result<[SocketAddr; 2]> {
        Ok([self.rtp[0].local_addr()?, self.rtp[1].local_addr()?])
    }

    /// Places a call at a node, and returns where the caller sends its RTP. The callee answers with `codec`; without
    /// one, the node answers itself.
    pub(crate) fn call(&self, node: SocketAddr, number: &str, codec: Option<&str>) -> Result<SocketAddr> {
        self.callee.with(|_, callee| callee.codec = codec.map(str::to_owned));
        let offer = sdp::audio(self.media()?[0], sdp::PCMA);
        let id = self.caller.with(|endpoint, ()| endpoint.call("+442071230000", number, Flow::udp(node), &offer));
        let response = self.caller.final_response(id, ANSWER_TIMEOUT).context("a call got no final response")?;
        ensure!(response.code == Some(200), "a call with codec {codec:?} was rejected: {}", response.text);
        media_address(response.body())
    }

    /// Sends speech to each of `targets`, evenly spread over the packet time, and measures the switch for `seconds`.
    pub(crate) fn talk(&self, switch: &Process, targets: &[SocketAddr], seconds: u64) -> Result<SpeechStats> {
        let samples = speech();
        let mut alaw = vec![0; samples.len()];
        PcmaEncoder::new().encode_into(&samples, &mut alaw).expect("one byte per sample");
        let frames = alaw.as_chunks::<FRAME_SAMPLES>().0;
        let mut talked =
            SpeechStats { cpu_us: 0.0, delivered: 0.0, consumed: 0.0, sent: Vec::new(), received: Vec::new() };
        let (mut buffer, mut next, mut heard) = ([0; 2048], 0, 0);
        let (cpu, interval) = (switch.cpu_meter(), PACKET_TIME / targets.len() as u32);
        let (start, mut before) = (Instant::now(), None);
        while start.elapsed() < SETTLE_TIME + Duration::from_secs(seconds) {
            if before.is_none() && start.elapsed() >= SETTLE_TIME {
                before = Some((cpu(), next, heard));
            }
            // A generator that is late must still empty its sockets.
            let due = (start.elapsed().div_duration_f64(interval) as usize + 1).min(next + MAX_BURST_PACKETS);
            while next < due {
                let (call, index) = (next % targets.len(), next / targets.len());
                let (sequence, timestamp) =
                    ((index as u16).to_be_bytes(), ((index * FRAME_SAMPLES) as u32).to_be_bytes());
                let (ssrc, frame) = ((call as u32 + 1).to_be_bytes(), &frames[(index + 37 * call) % frames.len()]);
                talked.sent.extend((call == 0).then(Instant::now));
                self.rtp[0].send_to(&[&[0x80, 8][..], &sequence, &timestamp, &ssrc, frame].concat(), targets[call])?;
                next += 1;
            }
            while let Ok((length, from)) = self.rtp[1].recv_from(&mut buffer) {
                // With the same SSRC, the switch would see a loop.
                buffer[8] ^= 0x40;
                self.rtp[1].send_to(&buffer[..length], from)?;
            }
            while let Ok((length, from)) = self.rtp[0].recv_from(&mut buffer) {
                let payload = buffer.get(12..length).unwrap_or_default();
                talked.received.extend((from == targets[0]).then(|| (Instant::now(), payload.to_vec())));
                heard += payload.len();
            }
            std::thread::sleep((interval * next as u32).saturating_sub(start.elapsed()).min(POLL_INTERVAL));
        }
        let (cpu_before, sent_before, heard_before) = before.context("the generator stalled")?;
        let (sent, heard) = (next - sent_before, (heard - heard_before) / FRAME_SAMPLES);
        let expected = (seconds * 50) as f64 * targets.len() as f64;
        let (cpu_us, consumed) = ((cpu() - cpu_before) / sent as f64, sent.saturating_sub(unread(targets)?));
        Ok(SpeechStats { cpu_us, delivered: heard as f64 / expected, consumed: consumed as f64 / expected, ..talked })
    }
}

/// About how many packets wait in the sockets with these ports, or were dropped there.
fn unread(targets: &[SocketAddr]) -> Result<usize> {
    let ports: HashSet<usize> = targets.iter().map(|target| target.port().into()).collect();
    let backlog = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let after_colon = |index: usize| usize::from_str_radix(fields.get(index)?.split_once(':')?.1, 16).ok();
        let (port, queued_bytes, drops) = (after_colon(1)?, after_colon(4)?, fields.last()?.parse::<usize>().ok()?);
        ports.contains(&port).then_some(queued_bytes / QUEUED_PACKET_BYTES + drops)
    };
    Ok(std::fs::read_to_string("/proc/net/udp")?.lines().filter_map(backlog).sum())
}

/// Answers with one codec, and rejects an offer without it.
struct Callee {
    media: SocketAddr,
    codec: Option<String>,
}

impl Script for Callee {
    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        match self.codec.as_ref().and_then(|codec| offered(request.body(), codec).ok()) {
            Some(format) => endpoint.respond(id, 200, &sdp::audio(self.media, format)),
            None => endpoint.respond(id, 488, ""),
        }
    }
}
