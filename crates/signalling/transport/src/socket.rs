//! Socket options for SIP.

use rustix::net::sockopt::{Ipv4PathMtuDiscovery, set_ip_mtu_discover};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The default DSCP of SIP: CS5 (RFC 4594 §4.2).
pub const SIP_DSCP: u8 = 40;
/// The kernel buffer size. At 1 KB per message, it holds about 4,000 during a stall.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// The minimum IPv6 link MTU (RFC 8200 §5).
const MIN_IPV6_MTU: libc::c_int = 1_280;
/// The listen backlog, which the kernel caps at `somaxconn`.
const LISTEN_BACKLOG: i32 = 4_096;
/// TCP keepalive idle time and probe interval. They keep firewall state alive, and detect its loss within the timeout
/// of [`crate::tcp`].
const TCP_KEEPALIVE: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(5));

/// Creates a UDP socket. `shared` lets several sockets bind the same address.
pub(super) fn datagrams(address: SocketAddr, shared: bool, dscp: u8) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_reuse_port(shared)?;
    socket.set_nonblocking(true)?;
    // The kernel caps the sizes at its own limits.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
    let _ = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
    mark(&SockRef::from(&socket), address, dscp);
    let _ = may_be_cut(&socket, address);
    Ok(socket)
}

/// A UDP socket that the runtime watches only for reading. Watching it for writing too, as tokio's own socket does,
/// wakes the runtime after every datagram sent.
pub(super) type ReadWatchedSocket = AsyncFd<UdpSocket>;

/// Registers a non-blocking socket with the current runtime.
#[allow(unsafe_code, reason = "tokio has no safe way to register a socket only for reading")]
pub(super) fn register(socket: UdpSocket) -> io::Result<ReadWatchedSocket> {
    // SAFETY: the socket owns its descriptor, and is never replaced inside the `AsyncFd`.
    Ok(unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?)
}

/// Allows IP fragmentation. Linux forbids it by default, and the loss goes unnoticed if a firewall drops ICMP.
/// `address` gives the socket's family.
///
/// # Errors
/// Returns the OS error.
pub fn may_be_cut(socket: &impl AsFd, address: SocketAddr) -> io::Result<()> {
    if address.is_ipv4() {
        return Ok(set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::DONT)?);
    }
    // In IPv6 only the sender fragments, so use a size that fits every link.
    set_ipv6_mtu(socket, MIN_IPV6_MTU)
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
pub(super) fn listener(address: SocketAddr, dscp: u8) -> io::Result<std::net::TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    // With a small window a backlog stays at the sender, where overload control cannot measure it. The handshake limits
    // the window, so accepted connections must inherit the size.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
    socket.set_nonblocking(true)?;
    mark(&SockRef::from(&socket), address, dscp);
    socket.bind(&address.into())?;
    socket.listen(LISTEN_BACKLOG)?;
    Ok(socket.into())
}

/// Sets the options of a TCP socket, before connecting or right after accepting.
pub(super) fn stream(socket: &impl AsFd, remote: SocketAddr, dscp: u8) {
    let (socket, (idle, interval)) = (SockRef::from(socket), TCP_KEEPALIVE);
    let _ = socket.set_tcp_nodelay(true);
    // For outgoing connections; see `listener`.
    let _ = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
    let _ = socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(idle).with_interval(interval));
    mark(&socket, remote, dscp);
}

fn mark(socket: &SockRef<'_>, address: SocketAddr, dscp: u8) {
    let tos = u32::from(dscp) << 2;
    let _ = if address.is_ipv4() { socket.set_tos_v4(tos) } else { socket.set_tclass_v6(tos) };
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn udp_socket_allows_fragmentation_and_sets_the_sip_dscp() {
        let four = datagrams(at("127.0.0.1:0"), false, SIP_DSCP).expect("a socket");
        assert_eq!(rustix::net::sockopt::ip_mtu_discover(&four).expect("known"), Ipv4PathMtuDiscovery::DONT);
        assert_eq!(four.tos_v4().expect("known") >> 2, 40);
        let six = datagrams(at("[::1]:0"), false, 24).expect("a socket");
        assert_eq!(six.tclass_v6().expect("known") >> 2, 24);
        may_be_cut(&six, at("[::1]:0")).expect("the kernel takes it");
    }

    #[test]
    fn an_accepted_connection_has_the_receive_buffer_of_a_udp_socket() {
        let listener = listener(at("127.0.0.1:0"), SIP_DSCP).expect("a port");
        listener.set_nonblocking(false).expect("a socket");
        let _client = std::net::TcpStream::connect(listener.local_addr().expect("bound")).expect("connects");
        let (accepted, _) = listener.accept().expect("accepts");
        let udp = datagrams(at("127.0.0.1:0"), false, SIP_DSCP).expect("a socket");
        assert_eq!(SockRef::from(&accepted).recv_buffer_size().ok(), udp.recv_buffer_size().ok());
    }

    #[test]
    fn tcp_keepalive_is_set_to_detect_dropped_connections() {
        let listener = listener(at("127.0.0.1:0"), SIP_DSCP).expect("a port");
        let client = std::net::TcpStream::connect(listener.local_addr().expect("bound")).expect("connects");
        stream(&client, at("127.0.0.1:1"), SIP_DSCP);
        let client = SockRef::from(&client);
        assert!(client.keepalive().expect("known") && client.tcp_nodelay().expect("known"));
        assert_eq!(
            (client.tcp_keepalive_time().expect("known"), client.tos_v4().expect("known") >> 2),
            (TCP_KEEPALIVE.0, 40)
        );
    }
}
