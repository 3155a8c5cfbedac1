//! A UDP socket bound to the wildcard address. The kernel would pick the source address by route, but a response must
//! be sent from the address that received the request (RFC 3581 §4), or the peer's firewall drops it.

use super::backlog;
use super::net::{DatagramSocket, UdpBatchKey};
use super::socket::ReadWatchedSocket;
use net::pktinfo;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::Interest;

/// A wildcard UDP socket that replies from the address that was contacted.
pub(super) struct WildcardSocket(ReadWatchedSocket);

impl WildcardSocket {
    pub(super) fn new(socket: ReadWatchedSocket) -> io::Result<Self> {
        pktinfo::prepare(&socket, socket.local()?.is_ipv4())?;
        Ok(Self(socket))
    }
}

impl DatagramSocket for WildcardSocket {
    fn local(&self) -> io::Result<SocketAddr> {
        self.0.local()
    }

    fn queue_delay(&self) -> Duration {
        backlog::of_datagrams(self.0.as_fd())
    }

    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_readable(cx)
    }

    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        self.0.try_receive(buffer)
    }

    fn try_receive_at(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
        self.0.try_io(Interest::READABLE, |socket| pktinfo::receive(socket, buffer))
    }

    fn try_send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize> {
        self.0.try_send(bytes, to)
    }

    fn try_send_from(&self, bytes: &[u8], to: SocketAddr, from: IpAddr) -> io::Result<usize> {
        match pktinfo::send(&self.0, bytes, to, from) {
            Ok(length) => Ok(length),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            // The source address was removed from this machine, or belonged to another node.
            Err(_) => self.try_send(bytes, to),
        }
    }

    fn try_send_segments(&self, bytes: &[u8], segments: UdpBatchKey) -> io::Result<usize> {
        self.0.try_send_segments(bytes, segments)
    }
}
