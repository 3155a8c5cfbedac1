//! The media sockets: non-blocking, marked with the DiffServ code point, bound to one pair of ports.

use crate::Error;
use net::pktinfo;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};

/// The size of the receive buffer, which is larger than any Ethernet packet. A packet that fills the buffer was
/// truncated and is dropped.
pub(crate) const PACKET_BUFFER_BYTES: usize = 2048;

/// A socket for RTP or RTCP.
pub(crate) struct MediaSocket {
    socket: UdpSocket,
    is_ipv4: bool,
    dscp: Cell<u8>,
    /// The epoll set that has the socket, or 0.
    pub(crate) poller_id: Cell<u32>,
    /// Tracks the local address that the party sends to. Present only if the socket is bound to the wildcard address.
    asked: Option<Box<ReplySourceAddress>>,
}

/// The local address to which a party sends its media, for use as the source of our packets to it. The kernel would
/// pick the source address by route, but the party's firewall or NAT only accepts replies from this one.
#[derive(Default)]
struct ReplySourceAddress {
    /// The local address to which the last packet was sent, whatever its source.
    last: Cell<Option<IpAddr>>,
    party: Cell<Option<IpAddr>>,
}

impl MediaSocket {
    pub(crate) fn recv_from(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        let Some(asked) = &self.asked else { return self.socket.recv_from(buffer) };
        let (length, source, at) = pktinfo::receive(&self.socket, buffer)?;
        asked.last.set(at);
        Ok((length, source))
    }

    /// Records that the last packet came from the party, so that its destination address is used as the source of our
    /// packets.
    pub(crate) fn confirm(&self) {
        if let Some(asked) = &self.asked {
            asked.party.set(asked.last.get());
        }
    }

    /// Prepares the socket for another party.
    pub(crate) fn forget_party(&self) {
        self.asked.iter().for_each(|asked| asked.party.set(None));
    }

    /// The local address that the party sends to, if the socket is bound to the wildcard address.
    pub(crate) fn confirmed(&self) -> Option<IpAddr> {
        self.asked.as_ref()?.party.get()
    }

    pub(crate) fn send_to(&self, packet: &[u8], to: SocketAddr) -> io::Result<usize> {
        match self.confirmed() {
            Some(from) => match pktinfo::send(&self.socket, packet, to, from) {
                // The machine no longer has that address.
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => self.socket.send_to(packet, to),
                sent => sent,
            },
            None => self.socket.send_to(packet, to),
        }
    }

    /// Sets the DSCP of the packets sent from now on.
    pub(crate) fn mark(&self, dscp: u8) -> io::Result<()> {
        if self.dscp.replace(dscp) == dscp {
            return Ok(());
        }
        // The code point is the upper six bits of the old type-of-service byte (RFC 2474 §3).
        let (socket, tos) = (SockRef::from(&self.socket), u32::from(dscp) << 2);
        if self.is_ipv4 { socket.set_tos_v4(tos) } else { socket.set_tclass_v6(tos) }
    }

    /// The source and DSCP of the next packet.
    pub(crate) fn peek_dscp(&self) -> Option<(SocketAddr, u8)> {
        pktinfo::peek_dscp(&self.socket, self.is_ipv4)
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

impl AsFd for MediaSocket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }
}

/// Binds the RTP and RTCP sockets of a port pair.
///
/// # Errors
///
/// [`Error::DescriptorsExhausted`], or [`Error::Io`] if a port is already in use.
pub(crate) fn open_pair(address: IpAddr, port: u16, dscp: u8) -> Result<[MediaSocket; 2], Error> {
    let rtp = open(SocketAddr::new(address, port), dscp)?;
    let rtcp = open(SocketAddr::new(address, port | 1), dscp)?;
    Ok([rtp, rtcp])
}

pub(crate) fn open(local: SocketAddr, dscp: u8) -> Result<MediaSocket, Error> {
    bind(local, dscp).map_err(|error| match error.raw_os_error() {
        Some(libc::EMFILE | libc::ENFILE) => Error::DescriptorsExhausted,
        _ => Error::Io(error),
    })
}

fn bind(local: SocketAddr, dscp: u8) -> io::Result<MediaSocket> {
    let socket = Socket::new(Domain::for_address(local), Type::DGRAM.nonblocking().cloexec(), Some(Protocol::UDP))?;
    let is_ipv4 = local.is_ipv4();
    if !is_ipv4 {
        socket.set_only_v6(true)?;
    }
    socket.bind(&local.into())?;
    let mut socket =
        MediaSocket { socket: socket.into(), is_ipv4, dscp: Cell::new(0), poller_id: Cell::new(0), asked: None };
    socket.mark(dscp)?;
    if local.ip().is_unspecified() {
        pktinfo::prepare(&socket, is_ipv4)?;
        socket.asked = Some(Box::default());
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, Ipv6Addr};

    #[test]
    fn sockets_carry_the_code_point() {
        let [rtp, rtcp] = open_pair(Ipv4Addr::new(127, 0, 0, 9).into(), 47_310, 46).expect("free ports");
        assert_eq!(rtcp.local_addr().expect("bound").port(), 47_311);
        assert_eq!(Socket::from(rtp.socket).tos_v4().expect("IPv4"), 46 << 2);
        if let Ok([rtp, _]) = open_pair(Ipv6Addr::LOCALHOST.into(), 47_310, 46) {
            assert_eq!(Socket::from(rtp.socket).tclass_v6().expect("IPv6"), 46 << 2);
        }
    }

    #[test]
    fn a_taken_port_is_an_error() {
        let _mine = open_pair(Ipv4Addr::new(127, 0, 0, 9).into(), 47_320, 46).expect("free ports");
        assert!(matches!(open_pair(Ipv4Addr::new(127, 0, 0, 9).into(), 47_320, 46), Err(Error::Io(_))));
    }
}
