//! A carrier for test calls. The last digit of the called number selects how it behaves; by default it echoes.

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use sip_agent::{DialogId, DialogState, Endpoint, Message, Script, UserAgent, sdp};
use tests::Lab;
use tests::agent::endpoint;

/// Sends noise, and RTCP that reports our stream with two packets lost.
pub(super) const REPORTS_LOSS: char = '1';
/// Sends noise, and RTCP that reports no stream.
pub(super) const RECEIVES_NOTHING: char = '2';
/// Answers and sends nothing.
pub(super) const MUTE: char = '3';
pub(super) const BUSY: char = '4';
/// Rings until the call is cancelled.
pub(super) const NEVER_ANSWERS: char = '5';
/// Echoes nine packets in ten.
pub(super) const LOSSY_ECHO: char = '6';
/// The time until it rings, and from then until it answers.
pub(super) const RESPONSE_DELAY: Duration = Duration::from_millis(200);

pub(super) struct Carrier(Vec<Call>);

struct Call {
    id: DialogId,
    behaviour: char,
    /// The next response, and when it is due.
    next: Option<(u16, Instant)>,
    media: SocketAddr,
    /// RTP and RTCP.
    sockets: [UdpSocket; 2],
}

impl Carrier {
    pub(super) fn start(lab: &Lab, host: u8, port: u16) -> UserAgent<Self> {
        UserAgent::start(endpoint(lab, host, port, "carrier"), Self(Vec::new()))
    }
}

impl Script for Carrier {
    const TICK_INTERVAL: Duration = Duration::from_millis(2);

    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, invite: &Message) {
        let behaviour = invite.text.split('@').next().and_then(|start| start.chars().last()).expect("a number");
        endpoint.respond(id, 100, "");
        if behaviour == BUSY {
            return endpoint.respond(id, 486, "");
        }
        let (ip, port) =
            (endpoint.sockets.address().ip(), 30_000 + 2 * u16::try_from(self.0.len()).expect("few calls"));
        let sockets = [port, port + 1].map(|port| UdpSocket::bind((ip, port)).expect("free"));
        sockets[0].set_nonblocking(true).expect("settable");
        self.0.push(Call {
            id,
            behaviour,
            next: Some((180, invite.arrived + RESPONSE_DELAY)),
            media: (ip, port).into(),
            sockets,
        });
    }

    fn on_tick(&mut self, endpoint: &mut Endpoint) {
        let now = Instant::now();
        for call in &mut self.0 {
            match call.next.take_if(|(_, due)| *due <= now) {
                Some((180, _)) => {
                    endpoint.respond(call.id, 180, "");
                    call.next = (call.behaviour != NEVER_ANSWERS).then_some((200, now + RESPONSE_DELAY));
                }
                Some((code, _)) => endpoint.respond(call.id, code, &sdp::audio(call.media, sdp::PCMU)),
                None if call.behaviour != MUTE && endpoint[call.id].state == DialogState::Confirmed => send_media(call),
                None => {}
            }
        }
    }
}

/// Sends one packet for each one that has arrived.
fn send_media(call: &Call) {
    let ([rtp, rtcp], behaviour, port) = (&call.sockets, call.behaviour, call.media.port());
    let mut buffer = [0; 2048];
    while let Ok((length, relay)) = rtp.recv_from(&mut buffer) {
        let (packet, own) = (&mut buffer[..length], u32::from(port).to_be_bytes());
        let heard = packet[8..12].to_vec();
        packet[8..12].copy_from_slice(&own);
        if [REPORTS_LOSS, RECEIVES_NOTHING].contains(&behaviour) {
            packet[12..].iter_mut().zip(0_u8..).for_each(|(sample, at)| *sample = at.wrapping_mul(at).wrapping_mul(37));
            let report = match behaviour {
                REPORTS_LOSS => [&[0x81, 201, 0, 7][..], &own, &heard, &[0, 0, 0, 2], &[0; 16]].concat(),
                _ => [[0x80, 201, 0, 1], own].concat(),
            };
            if packet[3] % 10 == 0 {
                rtcp.send_to(&report, (relay.ip(), relay.port() + 1)).expect("sent");
            }
        }
        if behaviour != LOSSY_ECHO || packet[3] % 10 != 5 {
            rtp.send_to(packet, relay).expect("sent");
        }
    }
}
