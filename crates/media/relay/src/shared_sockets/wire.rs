//! What accompanies a packet on a shared socket: its UDP header, socket address and control messages (cmsg(3)).

use libc::{IP_ORIGDSTADDR, IP_PKTINFO, IP_TOS, IPPROTO_IP, IPPROTO_IPV6, IPV6_ORIGDSTADDR, IPV6_PKTINFO, IPV6_TCLASS};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{SockAddr, Socket};
use std::io;
use std::net::{IpAddr, SocketAddr};

/// Room for a packet's two control messages.
pub(super) const CMSG_BUFFER_BYTES: usize = 72;
/// The alignment of a control message, and the size of its length field. Its level and type follow.
const CMSG_ALIGN_BYTES: usize = size_of::<usize>();
const CMSG_HEADER_BYTES: usize = size_of::<libc::cmsghdr>();

/// What a raw socket needs to send a packet.
pub(super) struct RawSocketSendHeaders {
    pub(super) udp: [u8; 8],
    /// The destination without its port, which a raw socket would read as a protocol number.
    pub(super) host: SockAddr,
    control: [u8; CMSG_BUFFER_BYTES],
    control_length: usize,
}

impl RawSocketSendHeaders {
    /// Fails where a UDP socket would: for port 0 or the other address family.
    pub(super) fn new(from: SocketAddr, to: SocketAddr, dscp: u8, packet: &[u8]) -> io::Result<Self> {
        if to.port() == 0 {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let host = SocketAddr::new(to.ip(), 0).into();
        let mut envelope = Self { udp: [0; 8], host, control: [0; CMSG_BUFFER_BYTES], control_length: 0 };
        let (class, mut info) = ((i32::from(dscp) << 2).to_ne_bytes(), [0; size_of::<libc::in6_pktinfo>()]);
        let addresses = match (from.ip(), to.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                info[std::mem::offset_of!(libc::in_pktinfo, ipi_spec_dst)..][..4].copy_from_slice(&from.octets());
                envelope.add_control(IPPROTO_IP, IP_PKTINFO, &info[..size_of::<libc::in_pktinfo>()]);
                envelope.add_control(IPPROTO_IP, IP_TOS, &class);
                sum(&from.octets()) + sum(&to.octets())
            }
            (IpAddr::V6(from), IpAddr::V6(to)) if to.to_ipv4_mapped().is_none() => {
                info[..16].copy_from_slice(&from.octets());
                envelope.add_control(IPPROTO_IPV6, IPV6_PKTINFO, &info);
                envelope.add_control(IPPROTO_IPV6, IPV6_TCLASS, &class);
                sum(&from.octets()) + sum(&to.octets())
            }
            _ => return Err(io::ErrorKind::InvalidInput.into()),
        };
        // The checksum covers a pseudo-header, and is never 0, which would mean none (RFC 768).
        let length = (envelope.udp.len() + packet.len()) as u16;
        let fields = [libc::IPPROTO_UDP as u16, length, from.port(), to.port(), length];
        let total = addresses + fields.into_iter().map(u64::from).sum::<u64>() + sum(packet);
        let header = [from.port(), to.port(), length, !((total % 0xffff) as u16)];
        envelope.udp.copy_from_slice(header.map(u16::to_be_bytes).as_flattened());
        Ok(envelope)
    }

    pub(super) fn control(&self) -> &[u8] {
        &self.control[..self.control_length]
    }

    fn add_control(&mut self, level: i32, kind: i32, data: &[u8]) {
        let message = &mut self.control[self.control_length..][..CMSG_HEADER_BYTES + data.len()];
        message[..CMSG_ALIGN_BYTES].copy_from_slice(&(CMSG_HEADER_BYTES + data.len()).to_ne_bytes());
        message[CMSG_ALIGN_BYTES..CMSG_HEADER_BYTES]
            .copy_from_slice([level, kind].map(i32::to_ne_bytes).as_flattened());
        message[CMSG_HEADER_BYTES..].copy_from_slice(data);
        self.control_length += message.len().next_multiple_of(CMSG_ALIGN_BYTES);
    }
}

/// A sum that equals that of the 16-bit words, modulo 0xffff (RFC 1071 §2).
fn sum(bytes: &[u8]) -> u64 {
    let ((words, rest), mut last) = (bytes.as_chunks::<4>(), [0; 4]);
    last[..rest.len()].copy_from_slice(rest);
    words.iter().chain([&last]).map(|word| u64::from(u32::from_be_bytes(*word))).sum()
}

/// Makes a socket report what [`details`] reads.
pub(super) fn request_details(socket: &Socket, is_ipv4: bool) -> io::Result<()> {
    if is_ipv4 {
        setsockopt(socket, sockopt::Ipv4OrigDstAddr, &true)?;
        socket.set_recv_tos_v4(true)
    } else {
        setsockopt(socket, sockopt::Ipv6OrigDstAddr, &true)?;
        socket.set_recv_tclass_v6(true)
    }
}

/// The destination and DSCP in a received packet's control messages.
pub(super) fn details(mut control: &[u8]) -> Option<(SocketAddr, u8)> {
    let (mut destination, mut class) = (None, 0);
    while let Some(length) = field(control, 0).map(usize::from_ne_bytes) {
        let data = control.get(CMSG_HEADER_BYTES..length)?;
        match [field(control, CMSG_ALIGN_BYTES)?, field(control, CMSG_ALIGN_BYTES + 4)?].map(i32::from_ne_bytes) {
            [IPPROTO_IP, IP_ORIGDSTADDR] | [IPPROTO_IPV6, IPV6_ORIGDSTADDR] => destination = address(data),
            [IPPROTO_IP, IP_TOS] => class = *data.first()?,
            [IPPROTO_IPV6, IPV6_TCLASS] => class = i32::from_ne_bytes(field(data, 0)?) as u8,
            _ => {}
        }
        control = control.get(length.next_multiple_of(CMSG_ALIGN_BYTES)..).unwrap_or_default();
    }
    Some((destination?, class >> 2))
}

/// Reads a `sockaddr_in` or `sockaddr_in6`.
pub(super) fn address(bytes: &[u8]) -> Option<SocketAddr> {
    let is_ipv4 = i32::from(u16::from_ne_bytes(field(bytes, 0)?)) == libc::AF_INET;
    let ip = if is_ipv4 { IpAddr::from(field::<4>(bytes, 4)?) } else { IpAddr::from(field::<16>(bytes, 8)?) };
    Some(SocketAddr::new(ip, u16::from_be_bytes(field(bytes, 2)?)))
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}
