//! A carrier for test calls. The last digit of the called number selects how it behaves; by default it echoes.

use std::collections::HashSet;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tests::Lab;

/// Sends noise, and RTCP that reports our stream with two packets lost.
pub(super) const REPORTS: char = '1';
/// Sends noise, and RTCP that reports no stream.
pub(super) const RECEIVES_NOTHING: char = '2';
/// Answers and sends nothing.
pub(super) const MUTE: char = '3';
pub(super) const BUSY: char = '4';
/// Rings until the call is cancelled.
pub(super) const RINGS: char = '5';
/// The time until it rings, and from then until it answers.
pub(super) const DELAY: Duration = Duration::from_millis(200);
/// The interval at which its threads check whether to stop.
const LOOK: Duration = Duration::from_millis(50);

pub(super) struct Carrier {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Carrier {
    pub(super) fn start(lab: &Lab, host: u8, port: u16) -> Self {
        let (socket, stop) = (bind(SocketAddr::new(lab.host(host), port)), Arc::new(AtomicBool::new(false)));
        let stops = Arc::clone(&stop);
        Self { stop, thread: Some(thread::spawn(move || serve(&socket, &stops))) }
    }
}

impl Drop for Carrier {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map(JoinHandle::join);
    }
}

fn bind(address: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind(address).expect("free");
    socket.set_read_timeout(Some(LOOK)).expect("settable");
    socket
}

fn serve(sip: &UdpSocket, stop: &AtomicBool) {
    let (mut buffer, mut seen) = ([0; 4096], HashSet::new());
    thread::scope(|scope| {
        while !stop.load(Ordering::Relaxed) {
            let Ok((length, node)) = sip.recv_from(&mut buffer) else { continue };
            let request = String::from_utf8_lossy(&buffer[..length]).into_owned();
            match request.split(' ').next() {
                Some("INVITE") if seen.insert(request.clone()) => {
                    let port = 30_000 + 2 * u16::try_from(seen.len()).expect("few calls");
                    scope.spawn(move || take_call(sip, node, &request, port, stop));
                }
                Some("CANCEL") => {
                    respond(sip, node, &request, 200, "");
                    respond(sip, node, &request.replace(" CANCEL\r", " INVITE\r"), 487, "");
                }
                Some("BYE" | "OPTIONS") => respond(sip, node, &request, 200, ""),
                _ => {}
            }
        }
    });
}

fn respond(sip: &UdpSocket, node: SocketAddr, request: &str, code: u16, sdp: &str) {
    let mut response = format!("SIP/2.0 {code} Status\r\n");
    for line in request
        .lines()
        .filter(|line| ["Via:", "From:", "To:", "Call-ID:", "CSeq:"].iter().any(|name| line.starts_with(name)))
    {
        let tag = if line.starts_with("To:") && !line.contains(";tag=") { ";tag=carrier" } else { "" };
        response += &format!("{line}{tag}\r\n");
    }
    let (own, kind) =
        (sip.local_addr().expect("bound"), if sdp.is_empty() { "" } else { "Content-Type: application/sdp\r\n" });
    response += &format!("Contact: <sip:{own}>\r\n{kind}Content-Length: {}\r\n\r\n{sdp}", sdp.len());
    sip.send_to(response.as_bytes(), node).expect("sent");
}

fn take_call(sip: &UdpSocket, node: SocketAddr, invite: &str, port: u16, stop: &AtomicBool) {
    let behaviour = invite.split('@').next().and_then(|start| start.chars().last()).expect("a number");
    respond(sip, node, invite, 100, "");
    if behaviour == BUSY {
        return respond(sip, node, invite, 486, "");
    }
    thread::sleep(DELAY);
    respond(sip, node, invite, 180, "");
    if behaviour == RINGS {
        return;
    }
    thread::sleep(DELAY);
    let ip = sip.local_addr().expect("bound").ip();
    let [rtp, rtcp] = [port, port + 1].map(|port| bind(SocketAddr::new(ip, port)));
    let sdp = format!("v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\nm=audio {port} RTP/AVP 0\r\n");
    respond(sip, node, invite, 200, &sdp);
    let mut buffer = [0; 2048];
    // Each packet received paces one that is sent.
    while behaviour != MUTE && !stop.load(Ordering::Relaxed) {
        let Ok((length, relay)) = rtp.recv_from(&mut buffer) else { continue };
        let (packet, own) = (&mut buffer[..length], u32::from(port).to_be_bytes());
        let heard = packet[8..12].to_vec();
        packet[8..12].copy_from_slice(&own);
        if [REPORTS, RECEIVES_NOTHING].contains(&behaviour) {
            packet[12..].iter_mut().zip(0_u8..).for_each(|(sample, at)| *sample = at.wrapping_mul(at).wrapping_mul(37));
            let report = match behaviour {
                REPORTS => [&[0x81, 201, 0, 7][..], &own, &heard, &[0, 0, 0, 2], &[0; 16]].concat(),
                _ => [[0x80, 201, 0, 1], own].concat(),
            };
            if packet[3] % 10 == 0 {
                rtcp.send_to(&report, (relay.ip(), relay.port() + 1)).expect("sent");
            }
        }
        rtp.send_to(packet, relay).expect("sent");
    }
}
