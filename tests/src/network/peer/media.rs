//! A peer's RTP stream. Each packet names its call and direction, so crossed or reflected audio is not counted.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use sip_agent::sdp;

/// The packet interval: five times the usual one, to spare the CPU that the nodes need.
pub(super) const PACKET_INTERVAL: Duration = Duration::from_millis(100);
/// Bytes of G.711 in one interval.
const PAYLOAD_BYTES: usize = 800;
const RTP_HEADER_BYTES: usize = 12;

pub(super) struct Media {
    socket: UdpSocket,
    remote: Option<SocketAddr>,
    /// The start of the payload that is sent, and of the one that is expected.
    marks: [String; 2],
    sequence: u16,
    next_packet: Instant,
}

impl Media {
    pub(super) fn bind(address: IpAddr, label: &str, is_caller: bool) -> Self {
        let socket = UdpSocket::bind((address, 0)).expect("a free port");
        socket.set_nonblocking(true).expect("a non-blocking socket");
        let marks = [is_caller, !is_caller].map(|is_caller| format!("{label} {is_caller}"));
        Self { socket, remote: None, marks, sequence: 0, next_packet: Instant::now() }
    }

    /// The local SDP, which never changes.
    pub(super) fn sdp(&self) -> String {
        sdp::audio(self.local(), sdp::PCMA)
    }

    /// Sends to the address in the SDP of a message from now on, if it has one.
    pub(super) fn follow(&mut self, message: &str) {
        self.remote = sdp::media_address(message).or(self.remote);
    }

    /// Sends a packet if one is due; returns whether one has arrived from the other party.
    pub(super) fn poll(&mut self, now: Instant) -> bool {
        if let Some(remote) = self.remote.filter(|_| now >= self.next_packet) {
            self.next_packet = (self.next_packet + PACKET_INTERVAL).max(now);
            self.sequence = self.sequence.wrapping_add(1);
            let mut packet = vec![0x80, 8];
            packet.extend(self.sequence.to_be_bytes());
            packet.extend((u32::from(self.sequence) * PAYLOAD_BYTES as u32).to_be_bytes());
            packet.extend(u32::from(self.local().port()).to_be_bytes());
            packet.extend(self.marks[0].bytes());
            packet.resize(RTP_HEADER_BYTES + PAYLOAD_BYTES, 0xd5);
            let _ = self.socket.send_to(&packet, remote);
        }
        let (mut packet, mut has_arrived) = ([0; RTP_HEADER_BYTES + PAYLOAD_BYTES], false);
        while let Ok(length) = self.socket.recv(&mut packet) {
            has_arrived |= length == packet.len() && packet[RTP_HEADER_BYTES..].starts_with(self.marks[1].as_bytes());
        }
        has_arrived
    }

    fn local(&self) -> SocketAddr {
        self.socket.local_addr().expect("the socket is bound")
    }
}
