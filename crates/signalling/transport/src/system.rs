//! OS sockets for SIP over UDP.

use crate::net::{DatagramInfo, DatagramSocket, UdpBatchKey, UdpSocketFactory};
use crate::socket::ReadWatchedSocket;
use crate::wildcard::WildcardSocket;
use crate::{backlog, socket};
use net::pktinfo;
use nix::sys::socket::sockopt::UdpGsoSegment;
use nix::sys::socket::{ControlMessage, MsgFlags, MultiHeaders, SockaddrStorage, getsockopt, recvmmsg};
use socket2::SockRef;
use std::io::{self, IoSliceMut};
use std::net::{Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// The [`UdpSocketFactory`] implementation that uses OS sockets.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsUdpSocketFactory;

impl UdpSocketFactory for OsUdpSocketFactory {
    fn bind(&self, at: SocketAddr, sockets: usize, dscp: u8) -> io::Result<Vec<Box<dyn DatagramSocket>>> {
        // Bind exclusively first: SO_REUSEPORT would let a second node share the address, and the kernel would split
        // the traffic. That socket stays open, because a closed one keeps its port while another thread refers to it.
        let first = open(at, false, dscp)?;
        let local = first.local()?;
        let mut all = vec![first];
        for _ in 1..sockets.max(1) {
            all.push(open(local, true, dscp)?);
        }
        Ok(all)
    }

    fn connect(&self, to: SocketAddr) -> io::Result<Box<dyn DatagramSocket>> {
        let from: SocketAddr = if to.is_ipv4() { ([0; 4], 0).into() } else { ([0_u16; 8], 0).into() };
        let socket = std::net::UdpSocket::bind(from)?;
        socket.connect(to)?;
        socket.set_nonblocking(true)?;
        Ok(Box::new(ConnectedUdpSocket(UdpSocket::from_std(socket)?, to)))
    }
}

impl DatagramSocket for ReadWatchedSocket {
    fn local(&self) -> io::Result<SocketAddr> {
        self.get_ref().local_addr()
    }

    fn has_address(&self) -> bool {
        self.get_ref().local_addr().is_ok_and(is_assigned)
    }

    fn queue_delay(&self) -> Duration {
        backlog::of_datagrams(self.as_fd())
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_read_ready(cx).map_ok(|mut guard| guard.retain_ready())
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.try_io(Interest::READABLE, |socket| socket.recv_from(buffer))
    }

    fn try_receive_many(&self, buffers: &mut [Vec<u8>], received: &mut Vec<DatagramInfo>) -> io::Result<()> {
        if let [only] = buffers {
            received.push(self.try_receive_at(only)?);
            return Ok(());
        }
        let mut headers = MultiHeaders::<SockaddrStorage>::preallocate(buffers.len(), None);
        let mut slices: Vec<_> = buffers.iter_mut().map(|buffer| [IoSliceMut::new(buffer)]).collect();
        self.try_io(Interest::READABLE, |socket| {
            for message in recvmmsg(socket.as_raw_fd(), &mut headers, &mut slices, MsgFlags::empty(), None)? {
                let source = message.address.as_ref().and_then(internet_address);
                received.push((message.bytes, source.ok_or(io::ErrorKind::InvalidData)?, None));
            }
            Ok(())
        })
    }

    fn try_send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.get_ref().send_to(bytes, to)
    }

    fn try_send_segments(&self, bytes: &[u8], UdpBatchKey { to, from, length }: UdpBatchKey) -> io::Result<usize> {
        // A kernel without this option would ignore the control message and send one long datagram.
        getsockopt(self, UdpGsoSegment)?;
        let segments = Some(ControlMessage::UdpGsoSegments(&length));
        pktinfo::send_with(self, bytes, to, from, segments)
    }
}

fn internet_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    address.as_sockaddr_in().map(|v4| (*v4).into()).or_else(|| address.as_sockaddr_in6().map(|v6| (*v6).into()))
}

/// A connected UDP socket, on which the OS reports an unreachable peer.
struct ConnectedUdpSocket(UdpSocket, SocketAddr);

impl DatagramSocket for ConnectedUdpSocket {
    fn local(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_recv_ready(cx)
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_recv(buffer).map(|length| (length, self.1))
    }

    fn try_send(&self, bytes: &[u8], _: SocketAddr) -> io::Result<usize> {
        // Bypass the runtime, which would first wait for write readiness. A new socket always has buffer space.
        SockRef::from(&self.0).send(bytes)
    }
}

/// Asks the routing table whether an address is one of this machine's. Nothing is sent.
fn is_assigned(address: SocketAddr) -> bool {
    // IPv4 has no route from a foreign source address. IPv6 has, but picks a local destination as its own source
    // (RFC 6724 §5, rule 1).
    let source = if address.is_ipv4() { address.ip() } else { Ipv6Addr::UNSPECIFIED.into() };
    match std::net::UdpSocket::bind((source, 0)) {
        Ok(socket) => socket.connect(address).is_ok() && socket.local_addr().is_ok_and(|own| own.ip() == address.ip()),
        Err(error) => error.kind() != io::ErrorKind::AddrNotAvailable,
    }
}

/// Binds a socket that later ones can join. Only with `joins` may the address be in use already.
fn open(address: SocketAddr, joins: bool, dscp: u8) -> io::Result<Box<dyn DatagramSocket>> {
    let socket = socket::datagrams(address, joins, dscp)?;
    socket.bind(&address.into())?;
    socket.set_reuse_port(true)?;
    let socket = socket::register(socket.into())?;
    if address.ip().is_unspecified() { Ok(Box::new(WildcardSocket::new(socket)?)) } else { Ok(Box::new(socket)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sockets_of_one_node_share_an_address_but_a_second_node_cannot() {
        let sockets = OsUdpSocketFactory.bind("127.0.0.1:0".parse().unwrap(), 3, 0).unwrap();
        let at = sockets[0].local().unwrap();
        assert_eq!(Vec::from_iter(sockets.iter().map(|socket| socket.local().unwrap())), [at; 3]);
        assert_eq!(OsUdpSocketFactory.bind(at, 1, 0).err().map(|error| error.kind()), Some(io::ErrorKind::AddrInUse));
    }

    #[tokio::test]
    async fn a_batch_keeps_the_order_and_source_of_its_datagrams() {
        for host in ["127.0.0.1:0", "[::1]:0"] {
            let (socket, peer) =
                (open(host.parse().unwrap(), false, 0).unwrap(), std::net::UdpSocket::bind(host).unwrap());
            for text in ["a", "bb", "ccc"] {
                peer.send_to(text.as_bytes(), socket.local().unwrap()).unwrap();
            }
            crate::net::readable(socket.as_ref()).await.unwrap();
            let (mut buffers, mut received) = (vec![vec![0; 4]; 2], Vec::new());
            socket.try_receive_many(&mut buffers, &mut received).unwrap();
            assert_eq!(received, [1, 2].map(|length| (length, peer.local_addr().unwrap(), None)));
            assert_eq!(buffers, [b"a\0\0\0", b"bb\0\0"]);
        }
    }

    #[tokio::test]
    async fn segments_arrive_as_separate_datagrams() {
        for host in ["127.0.0.1:0", "[::1]:0"] {
            let (socket, peer) = (open(host.parse().unwrap(), false, 0).unwrap(), UdpSocket::bind(host).await.unwrap());
            let (to, from) = (peer.local_addr().unwrap(), socket.local().unwrap().ip());
            assert_eq!(socket.try_send_segments(b"aabbcc", UdpBatchKey { to, from, length: 2 }).unwrap(), 6);
            for expected in [b"aa", b"bb", b"cc"] {
                let mut buffer = [0; 8];
                let length = peer.recv(&mut buffer).await.unwrap();
                assert_eq!(&buffer[..length], expected);
            }
        }
    }

    #[test]
    fn only_addresses_of_this_machine_are_assigned() {
        let assigned = |address: &str| is_assigned(address.parse().expect("an address"));
        assert_eq!(["127.0.0.1:5060", "127.0.54.7:5060", "[::1]:5060"].map(assigned), [true; 3]);
        assert_eq!(["198.51.100.77:5060", "[2001:db8::77]:5060"].map(assigned), [false; 2]);
    }
}
