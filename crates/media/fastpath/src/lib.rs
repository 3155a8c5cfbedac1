//! The kernel fast path: an eBPF program that forwards plain RTP between two sockets' addresses without waking the
//! relay.
//!
//! The relay installs a [`ForwardingRule`] per direction and later reads a [`ForwardedPacket`] record for every packet,
//! from which it derives the same statistics as for packets that it forwards itself. Nothing is forwarded after the
//! deadline. The kernel detaches the program when the process ends, or [`CRASH_FORWARDING_PERIOD`] later with
//! [`FastPath::ensure_keeper`]. This crate knows nothing about sessions or calls.
//!
//! [`SocketSteeringProgram`] is a second, independent program, for the packets that the relay handles itself.
//!
//! Without the `ebpf` feature, loading either always fails.

#[cfg(feature = "ebpf")]
mod capabilities;
#[cfg(feature = "ebpf")]
mod crash_guard;
#[cfg(feature = "ebpf")]
mod interfaces;
#[cfg(feature = "ebpf")]
mod layout;
#[cfg(feature = "ebpf")]
mod liveness_lock;
#[cfg(feature = "ebpf")]
mod loader;
#[cfg(feature = "ebpf")]
mod steering;
#[cfg(not(feature = "ebpf"))]
mod stub;

#[cfg(feature = "ebpf")]
pub use capabilities::drop_capabilities;
#[cfg(feature = "ebpf")]
pub use crash_guard::run_if_keeper;
#[cfg(feature = "ebpf")]
pub use loader::{FastPath, InstalledFlow};
#[cfg(feature = "ebpf")]
pub use steering::SocketSteeringProgram;
#[cfg(not(feature = "ebpf"))]
pub use stub::{FastPath, InstalledFlow, SocketSteeringProgram, drop_capabilities, run_if_keeper};

use rustix::time::{ClockId, clock_gettime};
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::time::Duration;

/// The longest that a worker with flows should wait between calls of [`FastPath::drain`]. Its ring then holds the
/// records of 290,000 packets per second; further packets take the socket, which wakes the worker. Reading
/// several records of a session at once saves cache misses.
pub const RING_DRAIN_INTERVAL: Duration = Duration::from_millis(100);

/// How long the flows of a dead process are forwarded, so that its calls have audio until they have moved.
pub const CRASH_FORWARDING_PERIOD: Duration = Duration::from_secs(10);

/// The scope and size of the fast path.
#[derive(Clone, Debug)]
pub struct Settings<'a> {
    /// The relay's local addresses, which select the interfaces.
    pub addresses: &'a [IpAddr],
    /// The relay's UDP ports.
    pub ports: RangeInclusive<u16>,
    /// The most flows.
    pub flows: u32,
    /// The number of relay workers.
    pub workers: u32,
}

/// The two ends of one party's media.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AddressPair {
    /// The relay's address, never the wildcard.
    pub local: SocketAddr,
    /// The party's address.
    pub remote: SocketAddr,
}

/// One direction of a stream. All four addresses must be of one family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardingRule {
    /// Where the packets arrive.
    pub from: AddressPair,
    /// Where they leave. The fast path starts once the relay has sent a packet there through its socket.
    pub to: AddressPair,
    /// The RTP payload types that are forwarded, one bit each.
    pub payload_types: u128,
    /// The millisecond of each second, below 1,000, after which one packet takes the socket to check the route.
    pub phase_ms: u16,
}

/// A packet that the kernel has forwarded.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedPacket {
    /// When it arrived, by [`now`].
    pub time: Duration,
    /// The value given to [`FastPath::insert`].
    pub cookie: [u64; 2],
    /// Its sender.
    pub source: SocketAddr,
    /// Its RTP header and the first four bytes of its payload.
    pub prefix: [u8; 16],
    /// The length of the whole RTP packet, from 16 to 524 bytes.
    pub length: usize,
}

/// Why the fast path cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The `ebpf` feature is off.
    #[error("this executable was built without it; use a package, or build with `--features kernel`")]
    NotBuilt,
    /// The process has too few privileges.
    #[error("the process lacks one of the capabilities CAP_BPF, CAP_NET_ADMIN and CAP_PERFMON, or may not call bpf()")]
    Denied,
    /// The kernel has no tcx.
    #[error("it needs Linux 6.6 or later")]
    OldKernel,
    /// The program's clock ignores time namespaces, so it would misread the deadline.
    #[error("the process runs in a time namespace")]
    ShiftedClock,
    /// There is nothing to attach to.
    #[error("no Ethernet interface has an IP address")]
    NoInterface,
    /// Any other failure, with its causes.
    #[error("{0}")]
    Other(String),
}

impl std::fmt::Debug for FastPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("FastPath").field(&self.interfaces()).finish()
    }
}

/// The clock of deadlines and records: `CLOCK_MONOTONIC`.
#[must_use]
pub fn now() -> Duration {
    clock_gettime(ClockId::Monotonic).try_into().unwrap_or_default()
}
