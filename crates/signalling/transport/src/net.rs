//! An abstraction of the UDP sockets for SIP, so that a simulation can replace the OS sockets.

pub use crate::batch::UdpBatchKey;
use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;

/// A datagram's length in bytes, its source, and its destination address if the socket has several.
pub type DatagramInfo = (usize, SocketAddr, Option<IpAddr>);

/// A factory for UDP sockets.
pub trait UdpSocketFactory: Debug + Send + Sync + 'static {
    /// Binds `sockets` sockets to one address, which send with this DSCP. Incoming datagrams are spread across them.
    ///
    /// # Errors
    /// Returns the OS error, including when the address is already in use.
    fn bind(&self, at: SocketAddr, sockets: usize, dscp: u8) -> io::Result<Vec<Box<dyn DatagramSocket>>>;

    /// Opens a socket connected to one peer, on its own port.
    ///
    /// # Errors
    /// Returns the OS error.
    fn connect(&self, to: SocketAddr) -> io::Result<Box<dyn DatagramSocket>>;
}

/// A bound, non-blocking socket. Only [`DatagramSocket::poll_readable`] waits, and it wakes one task at a time.
pub trait DatagramSocket: Send + Sync + 'static {
    /// The bound address.
    ///
    /// # Errors
    /// Returns the OS error.
    fn local(&self) -> io::Result<SocketAddr>;

    /// Whether the address that it is bound to is assigned to this machine now. With `ip_nonlocal_bind` it need not be.
    fn has_address(&self) -> bool {
        true
    }

    /// How long the datagram that was last received had waited in the socket. Costs two system calls.
    fn queue_delay(&self) -> Duration {
        Duration::ZERO
    }

    /// Polls for read readiness, which may be spurious.
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Receives a datagram and returns its length and source.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::WouldBlock`] if none is queued.
    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// Like [`DatagramSocket::try_receive`], but also returns the destination address if the socket has several.
    ///
    /// # Errors
    /// As [`DatagramSocket::try_receive`].
    fn try_receive_at(&self, buffer: &mut [u8]) -> io::Result<DatagramInfo> {
        self.try_receive(buffer).map(|(length, from)| (length, from, None))
    }

    /// Receives at least one datagram, and at most one per buffer. Appends their details to `received`, in order.
    ///
    /// # Errors
    /// As [`DatagramSocket::try_receive`].
    fn try_receive_many(&self, buffers: &mut [Vec<u8>], received: &mut Vec<DatagramInfo>) -> io::Result<()> {
        received.push(self.try_receive_at(&mut buffers[0])?);
        Ok(())
    }

    /// Sends a datagram without blocking.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::WouldBlock`] if the send buffer is full.
    fn try_send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// Like [`DatagramSocket::try_send`], but with the given source address if the socket has several.
    ///
    /// # Errors
    /// As [`DatagramSocket::try_send`].
    fn try_send_from(&self, bytes: &[u8], to: SocketAddr, _from: IpAddr) -> io::Result<usize> {
        self.try_send(bytes, to)
    }

    /// Sends several datagrams, concatenated in `bytes`, with one system call.
    ///
    /// # Errors
    /// Fails, with nothing sent, if the kernel or the route does not support it, or if the send buffer is full.
    fn try_send_segments(&self, _bytes: &[u8], _segments: UdpBatchKey) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Waits until the socket may be readable.
///
/// # Errors
/// Returns the OS error.
pub async fn readable(socket: &dyn DatagramSocket) -> io::Result<()> {
    std::future::poll_fn(|cx| socket.poll_readable(cx)).await
}
