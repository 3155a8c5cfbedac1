//! The kernel's statistics of a TCP connection.

use std::os::fd::{AsRawFd as _, BorrowedFd};

/// What a connection has sent since it was opened. The counters wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SegmentCounts {
    /// The segments with data, including retransmissions.
    pub sent: u32,
    /// The retransmitted segments.
    pub retransmitted: u32,
}

/// Reads `TCP_INFO`; `None` if the socket is not a TCP connection.
#[must_use]
#[allow(unsafe_code, reason = "TCP_INFO has no safe form in the libraries")]
pub fn count_segments(socket: BorrowedFd<'_>) -> Option<SegmentCounts> {
    // SAFETY: the structure has only integers, for which zero is valid.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = libc::socklen_t::try_from(size_of_val(&info)).ok()?;
    // SAFETY: the kernel writes at most `length` bytes to `info`, and both live beyond the call.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_TCP, libc::TCP_INFO, (&raw mut info).cast(), &raw mut length)
    };
    if result != 0 {
        return None;
    }
    Some(SegmentCounts { sent: info.tcpi_data_segs_out, retransmitted: info.tcpi_total_retrans })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read as _, Write as _};
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::os::fd::AsFd as _;

    #[test]
    fn counts_the_segments_of_a_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        client.set_nodelay(true).expect("a TCP socket");
        let (mut server, _) = listener.accept().expect("connected");
        for _ in 0..3 {
            client.write_all(b"x").expect("sent");
            server.read_exact(&mut [0]).expect("received");
        }
        let counts = count_segments(client.as_fd()).expect("a TCP socket");
        assert_eq!(counts.sent - counts.retransmitted, 3);
        assert_eq!(count_segments(UdpSocket::bind("127.0.0.1:0").expect("a port").as_fd()), None);
    }
}
