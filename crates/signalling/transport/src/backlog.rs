//! Measures how long received messages have waited, for overload control.

use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The queue delay that is assumed when a socket's receive buffer is full. A fast node fills its buffer, and then loses
/// datagrams, before any of them has waited long.
const ASSUMED_FULL_BUFFER_QUEUE_DELAY: Duration = Duration::from_millis(400);
/// The ioctl that returns the arrival time of the last datagram (socket(7)). `libc` does not define it.
const SIOCGSTAMP: libc::Ioctl = 0x8906;

/// The queue delay of the datagram that was last read from `socket`. The first call enables the kernel's timestamps.
pub(super) fn of_datagrams(socket: BorrowedFd<'_>) -> Duration {
    let age = arrival(socket).and_then(|arrival| SystemTime::now().duration_since(arrival).ok());
    age.unwrap_or_default().max(ASSUMED_FULL_BUFFER_QUEUE_DELAY.mul_f64(fill(socket)))
}

#[allow(unsafe_code, reason = "SIOCGSTAMP has no safe form in the libraries")]
fn arrival(socket: BorrowedFd<'_>) -> Option<SystemTime> {
    let mut time: [libc::c_long; 2] = [0; 2];
    // SAFETY: the kernel writes seconds and microseconds as two longs to `time`, which lives beyond the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), SIOCGSTAMP, time.as_mut_ptr()) };
    let since_1970 = Duration::from_secs(time[0].try_into().ok()?) + Duration::from_micros(time[1].try_into().ok()?);
    (result == 0).then(|| UNIX_EPOCH + since_1970)
}

/// The used part of the receive buffer, from 0 to 1.
#[allow(unsafe_code, reason = "SO_MEMINFO has no safe form in the libraries")]
fn fill(socket: BorrowedFd<'_>) -> f64 {
    let mut memory = [0_u32; 2];
    let mut length = libc::socklen_t::try_from(size_of_val(&memory)).unwrap_or_default();
    // SAFETY: the kernel writes at most `length` bytes to `memory`, and both live beyond the call. If it fails,
    // `memory` stays zero.
    unsafe {
        let values = memory.as_mut_ptr().cast();
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, libc::SO_MEMINFO, values, &raw mut length);
    }
    let [used, size] = memory.map(f64::from);
    (used / size.max(1.0)).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::UdpSocket;
    use std::os::fd::AsFd;

    fn looped() -> UdpSocket {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(socket.local_addr().unwrap()).unwrap();
        assert_eq!(of_datagrams(socket.as_fd()), Duration::ZERO);
        socket
    }

    #[test]
    fn the_delay_is_the_time_that_a_datagram_waited() {
        let (socket, wait) = (looped(), Duration::from_millis(50));
        // The kernel enables timestamps asynchronously, so the first datagram may have none.
        let has_waited = |_| {
            socket.send(b"x").unwrap();
            std::thread::sleep(wait);
            socket.recv(&mut [0]).unwrap();
            of_datagrams(socket.as_fd()) >= wait
        };
        assert!((0..20).any(has_waited));
    }

    #[test]
    fn a_full_buffer_counts_as_a_long_delay() {
        let socket = looped();
        socket2::SockRef::from(&socket).set_recv_buffer_size(32 << 10).unwrap();
        (0..200).for_each(|_| drop(socket.send(&[0; 1_000])));
        assert!(of_datagrams(socket.as_fd()) > ASSUMED_FULL_BUFFER_QUEUE_DELAY / 2);
    }
}
