//! How the sockets of SIP are set up.

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::time::Duration;

/// Class selector 5, signalling (RFC 4594 §4.2, figure 3), in the TOS byte.
const CS5: u32 = 40 << 2;
/// Kernel buffer: at 1 KB a message, some 4,000 of them survive a stall.
const BUFFER: usize = 4 << 20;
/// Every link of IPv6 takes so much (RFC 8200 §5).
const LEAST_MTU: libc::c_int = 1_280;
/// Connections that wait to be accepted; the kernel allows no more than `somaxconn`.
const BACKLOG: i32 = 4_096;
/// What a peer has not acknowledged for so long is lost, and the connection with it. Linux would repeat it for a
/// quarter of an hour.
const UNACKNOWLEDGED: Duration = Duration::from_secs(10);
/// A quiet connection is tried after this, and then so often: a firewall that knows it does not forget it, and one that
/// has forgotten it is noticed before a call is.
const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(5));

/// For datagrams. `shared`: several sockets have the address.
pub(super) fn datagrams(address: SocketAddr, shared: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_port(shared)?;
    socket.set_nonblocking(true)?;
    // The kernel grants what its limits allow.
    let _ = socket.set_recv_buffer_size(BUFFER);
    let _ = socket.set_send_buffer_size(BUFFER);
    mark(&SockRef::from(&socket), address);
    let _ = may_be_cut(&socket, address);
    Ok(socket)
}

/// Allows IP fragmentation. Linux forbids it by default, and the loss goes unnoticed if a firewall drops ICMP.
/// `address` gives the socket's family.
///
/// # Errors
/// The OS error.
pub fn may_be_cut(socket: &impl AsFd, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv4() {
        return Ok(set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::DONT)?);
    }
    // Only the sender cuts in IPv6, so it has to begin with pieces that pass everywhere.
    set_ipv6_mtu(socket, LEAST_MTU)
}

#[allow(unsafe_code, reason = "IPV6_MTU has no safe form in the libraries")]
fn set_ipv6_mtu(socket: &impl AsFd, mtu: libc::c_int) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let length = libc::socklen_t::try_from(size_of_val(&mtu)).unwrap_or_default();
    // SAFETY: the kernel reads `length` bytes of `mtu`, which lives beyond the call.
    let result = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            libc::IPPROTO_IPV6,
            libc::IPV6_MTU,
            (&raw const mtu).cast(),
            length,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Listens for connections.
pub(super) fn listener(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    mark(&SockRef::from(&socket), address);
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// A connection, before it is opened or as soon as it is accepted.
pub(super) fn stream(socket: &impl AsFd, remote: SocketAddr) {
    let (socket, (idle, interval)) = (SockRef::from(socket), KEEPALIVE);
    let _ = socket.set_tcp_nodelay(true);
    let _ = socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED));
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(interval));
    mark(&socket, remote);
}

fn mark(socket: &SockRef<'_>, address: SocketAddr) {
    let _ = if address.is_ipv4() { socket.set_tos_v4(CS5) } else { socket.set_tclass_v6(CS5) };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn datagrams_may_be_cut_and_are_marked_as_signalling() {
        let four = datagrams(at("127.0.0.1:0"), false).expect("a socket");
        assert_eq!(rustix::net::sockopt::ip_mtu_discover(&four).expect("known"), Ipv4PathMtuDiscovery::DONT);
        assert_eq!(four.tos_v4().expect("known") >> 2, 40);
        let six = datagrams(at("[::1]:0"), false).expect("a socket");
        assert_eq!(six.tclass_v6().expect("known") >> 2, 40);
        may_be_cut(&six, at("[::1]:0")).expect("the kernel takes it");
    }

    #[test]
    fn a_connection_that_was_forgotten_on_the_way_is_noticed() {
        let listener = listener(at("127.0.0.1:0")).expect("a port");
        let client = std::net::TcpStream::connect(listener.local_addr().expect("bound")).expect("connects");
        stream(&client, at("127.0.0.1:1"));
        let client = SockRef::from(&client);
        assert_eq!(client.tcp_user_timeout().expect("known"), Some(UNACKNOWLEDGED));
        assert!(client.keepalive().expect("known") && client.tcp_nodelay().expect("known"));
        assert_eq!(
            (client.tcp_keepalive_time().expect("known"), client.tos_v4().expect("known") >> 2),
            (KEEPALIVE.0, 40)
        );
    }
}
