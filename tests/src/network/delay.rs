//! Latency without netem, which some kernels lack: packets routed into a TUN device are written back to it later.
//! The line can also edit them on the way.

#![allow(unsafe_code, reason = "the ioctl that creates a TUN device has no safe form in the standard library")]

use std::fs::File;
use std::io::{Error, Read as _, Write as _};
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::Host;
use crate::process::sleep_until;

/// Packets in flight. Beyond that the device's own queue fills up and drops, as a router's would.
const MAX_PACKETS_IN_FLIGHT: usize = 4096;
const MTU: usize = 1500;

/// A TUN device and the two threads that serve it.
pub(super) struct DelayLine {
    host: Host,
    device: String,
    threads: Vec<JoinHandle<()>>,
}

impl DelayLine {
    pub(super) fn new(host: &Host, device: &str, delay: Duration, edit: impl Fn(&mut [u8]) + Send + 'static) -> Self {
        let output = Arc::new(host.enter(|| open_tun(device)));
        let input = Arc::clone(&output);
        let (queue, queued) = sync_channel(MAX_PACKETS_IN_FLIGHT);
        let reader = std::thread::spawn(move || {
            let mut packet = [0; MTU];
            while let Ok(length) = (&*input).read(&mut packet) {
                edit(&mut packet[..length]);
                let _ = queue.send((Instant::now() + delay, packet[..length].to_vec()));
            }
        });
        let writer = std::thread::spawn(move || {
            for (due, packet) in queued {
                sleep_until(due);
                let _ = (&*output).write(&packet);
            }
        });
        Self { host: host.clone(), device: device.to_owned(), threads: vec![reader, writer] }
    }
}

impl Drop for DelayLine {
    fn drop(&mut self) {
        // Deleting the device fails the pending read, which ends both threads.
        let deleted = self.host.enter(|| Command::new("ip").args(["link", "delete", &self.device]).status());
        if deleted.is_ok_and(|status| status.success()) {
            self.threads.drain(..).for_each(|thread| drop(thread.join()));
        }
    }
}

fn open_tun(device: &str) -> File {
    let tun = File::options().read(true).write(true).open("/dev/net/tun").expect("/dev/net/tun can be opened");
    // SAFETY: `ifreq` is plain data, for which all zeroes are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (to, from) in request.ifr_name.iter_mut().zip(device.bytes().take(libc::IFNAMSIZ - 1)) {
        *to = from as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: TUNSETIFF reads and writes one `ifreq`, which outlives the call.
    let status = unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    assert_eq!(status, 0, "TUNSETIFF: {}", Error::last_os_error());
    tun
}
