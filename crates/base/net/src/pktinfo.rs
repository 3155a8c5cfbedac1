//! UDP on a wildcard address: gets a datagram's destination address and sets its source address (ip(7), IP_PKTINFO).
//! Also gets its DSCP.

use nix::sys::socket::sockopt::{IpRecvTos, Ipv4PacketInfo, Ipv6RecvPacketInfo, Ipv6RecvTClass};
use nix::sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::{AsFd, AsRawFd};

/// Enables reporting of the destination address. `is_ipv4` is the socket's family.
///
/// # Errors
/// Fails if the kernel rejects the socket option.
pub fn prepare(socket: &impl AsFd, is_ipv4: bool) -> io::Result<()> {
    if is_ipv4 {
        setsockopt(socket, Ipv4PacketInfo, &true)?
    } else {
        setsockopt(socket, Ipv6RecvPacketInfo, &true)?
    }
    Ok(())
}

/// Receives a datagram and returns its length, source and local destination address.
///
/// # Errors
/// Returns the errors of recvmsg(2); `WouldBlock` if there is no datagram.
pub fn receive(socket: &impl AsRawFd, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
    let (mut control, mut pieces) = (nix::cmsg_space!(libc::in6_pktinfo), [IoSliceMut::new(buffer)]);
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut pieces, Some(&mut control), MsgFlags::empty())?;
    let asked = message.cmsgs()?.find_map(|control| asked(&control));
    let source = message.address.as_ref().and_then(address).ok_or(io::ErrorKind::InvalidData)?;
    Ok((message.bytes, source, asked))
}

/// The source and DSCP of the next datagram, which stays queued. `is_ipv4` is the family of the socket.
pub fn peek_dscp(socket: &impl AsFd, is_ipv4: bool) -> Option<(SocketAddr, u8)> {
    let report = |is_on: bool| match is_ipv4 {
        true => setsockopt(socket, IpRecvTos, &is_on),
        false => setsockopt(socket, Ipv6RecvTClass, &is_on),
    };
    let (mut control, mut byte) = (nix::cmsg_space!(libc::in6_pktinfo, libc::c_int), [0]);
    let (descriptor, mut pieces) = (socket.as_fd().as_raw_fd(), [IoSliceMut::new(&mut byte)]);
    report(true).ok()?;
    let message = recvmsg::<SockaddrStorage>(descriptor, &mut pieces, Some(&mut control), MsgFlags::MSG_PEEK);
    // `receive` has no room for a second control message.
    report(false).ok()?;
    let message = message.ok()?;
    let class = message.cmsgs().ok()?.find_map(|control| traffic_class(&control))?;
    Some((address(message.address.as_ref()?)?, class >> 2))
}

/// Sends from the given local address.
///
/// # Errors
/// Returns the errors of sendmsg(2), including when the machine no longer has that address.
pub fn send(socket: &impl AsRawFd, packet: &[u8], to: SocketAddr, from: IpAddr) -> io::Result<usize> {
    send_with(socket, packet, to, from, None)
}

/// Like [`send`], with a further control message.
///
/// # Errors
/// As [`send`].
pub fn send_with(
    socket: &impl AsRawFd,
    packet: &[u8],
    to: SocketAddr,
    from: IpAddr,
    more: Option<ControlMessage<'_>>,
) -> io::Result<usize> {
    let send = |source: ControlMessage<'_>| {
        let (to, both) = (SockaddrStorage::from(to), [source, more.unwrap_or(source)]);
        let controls = if more.is_some() { &both[..] } else { &both[..1] };
        sendmsg(socket.as_raw_fd(), &[IoSlice::new(packet)], controls, MsgFlags::empty(), Some(&to))
    };
    let sent = match from {
        IpAddr::V4(ip) => send(ControlMessage::Ipv4PacketInfo(&libc::in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: libc::in_addr { s_addr: u32::from(ip).to_be() },
            ipi_addr: libc::in_addr { s_addr: 0 },
        })),
        IpAddr::V6(ip) => send(ControlMessage::Ipv6PacketInfo(&libc::in6_pktinfo {
            ipi6_addr: libc::in6_addr { s6_addr: ip.octets() },
            ipi6_ifindex: 0,
        })),
    };
    Ok(sent?)
}

#[allow(clippy::wildcard_enum_match_arm, reason = "nothing else was asked for")]
fn asked(control: &ControlMessageOwned) -> Option<IpAddr> {
    match control {
        ControlMessageOwned::Ipv4PacketInfo(info) => {
            Some(Ipv4Addr::from(u32::from_be(info.ipi_spec_dst.s_addr)).into())
        }
        ControlMessageOwned::Ipv6PacketInfo(info) => Some(Ipv6Addr::from(info.ipi6_addr.s6_addr).into()),
        _ => None,
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "nothing else has one")]
fn traffic_class(control: &ControlMessageOwned) -> Option<u8> {
    match control {
        ControlMessageOwned::Ipv4Tos(tos) => Some(*tos),
        ControlMessageOwned::Ipv6TClass(class) => u8::try_from(*class).ok(),
        _ => None,
    }
}

fn address(source: &SockaddrStorage) -> Option<SocketAddr> {
    let four = source.as_sockaddr_in().map(|source| SocketAddrV4::from(*source).into());
    four.or_else(|| source.as_sockaddr_in6().map(|source| SocketAddrV6::from(*source).into()))
}
