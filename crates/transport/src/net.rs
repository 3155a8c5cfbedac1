//! Sockets of SIP over UDP as the switch sees them, so that a simulation can put others in the place of the system's.

use std::fmt::Debug;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

/// Where datagrams come from and go to.
pub trait Net: Debug + Send + Sync + 'static {
    /// So many sockets on one address, between which what comes in is spread.
    ///
    /// # Errors
    /// What the system said; also where somebody else has the address.
    fn bind(&self, at: SocketAddr, sockets: usize) -> io::Result<Vec<Box<dyn Datagrams>>>;

    /// A socket that speaks with one peer only, from a port of its own.
    ///
    /// # Errors
    /// What the system said.
    fn connect(&self, to: SocketAddr) -> io::Result<Box<dyn Datagrams>>;
}

/// A bound socket. It never waits but in [`Datagrams::poll_readable`], of which one task at a time is woken.
pub trait Datagrams: Send + Sync + 'static {
    /// Where it is bound.
    ///
    /// # Errors
    /// What the system said.
    fn local(&self) -> io::Result<SocketAddr>;

    /// Whether the address that it is bound to is assigned to this machine now. With `ip_nonlocal_bind` it need not be.
    fn has_address(&self) -> bool {
        true
    }

    /// Whether something may be there to be read.
    fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>>;

    /// Takes what is there; how long it is, and who sent it.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`]: nothing is there.
    fn try_receive(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)>;

    /// As [`Datagrams::try_receive`], with the address of ours that it was sent to, where the socket has several.
    ///
    /// # Errors
    /// As [`Datagrams::try_receive`].
    fn try_receive_at(&self, buffer: &mut [u8]) -> io::Result<(usize, SocketAddr, Option<IpAddr>)> {
        self.try_receive(buffer).map(|(length, from)| (length, from, None))
    }

    /// Sends now.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`]: there is no room.
    fn try_send(&self, bytes: &[u8], to: SocketAddr) -> io::Result<usize>;

    /// As [`Datagrams::try_send`], from this address of ours where the socket has several.
    ///
    /// # Errors
    /// As [`Datagrams::try_send`].
    fn try_send_from(&self, bytes: &[u8], to: SocketAddr, _from: IpAddr) -> io::Result<usize> {
        self.try_send(bytes, to)
    }
}

/// Waits until something may be there to be read.
///
/// # Errors
/// What the system said.
pub async fn readable(socket: &dyn Datagrams) -> io::Result<()> {
    std::future::poll_fn(|cx| socket.poll_readable(cx)).await
}
