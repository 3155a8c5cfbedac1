//! The structs that are shared with `bpf/forward.c`. The loader checks their sizes against the maps.

use crate::{AddressPair, ForwardedPacket, ForwardingRule};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

/// `struct tuple`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct BpfAddressTuple {
    addresses: [[u8; 16]; 2],
    ports: [[u8; 2]; 2],
}

/// `struct flow`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct BpfFlow {
    cookie: [u64; 2],
    payload_types: [u64; 2],
    worker: u16,
    phase_ms: u16,
    learnt: [u8; 84],
}

/// `struct settings`.
#[derive(Clone, Copy)]
#[repr(C)]
pub(crate) struct BpfSettings {
    pub(crate) deadline_ns: u64,
    pub(crate) died_ns: u64,
    pub(crate) has_exited: u64,
    pub(crate) ports: [u32; 2],
}

#[allow(unsafe_code, reason = "aya copies keys and values as bytes")]
mod plain {
    // SAFETY: `repr(C)`, integers only and no padding, so every byte is initialised and any bytes are valid.
    unsafe impl aya::Pod for super::BpfAddressTuple {}
    // SAFETY: as above.
    unsafe impl aya::Pod for crate::layout::BpfFlow {}
    // SAFETY: as above.
    unsafe impl aya::Pod for super::BpfSettings {}
}

impl From<AddressPair> for BpfAddressTuple {
    fn from(AddressPair { local, remote }: AddressPair) -> Self {
        Self { addresses: [local, remote].map(mapped), ports: [local, remote].map(|end| end.port().to_be_bytes()) }
    }
}

impl BpfFlow {
    pub(crate) const fn new(rule: &ForwardingRule, worker: u16, cookie: [u64; 2]) -> Self {
        let payload_types = [rule.payload_types as u64, (rule.payload_types >> 64) as u64];
        Self { cookie, payload_types, worker, phase_ms: rule.phase_ms, learnt: [0; 84] }
    }
}

/// An IP address as the programs read it.
pub(crate) const fn mapped(address: SocketAddr) -> [u8; 16] {
    match address.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

/// A time of [`crate::now`] as the program reads it.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(0)
}

/// Reads a `struct record`.
pub(crate) fn record(mut bytes: &[u8]) -> Option<ForwardedPacket> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        bytes.split_off(..N)?.try_into().ok()
    }
    let time = Duration::from_nanos(u64::from_ne_bytes(take(&mut bytes)?));
    let cookie = [take(&mut bytes)?, take(&mut bytes)?].map(u64::from_ne_bytes);
    let (ip, prefix) = (Ipv6Addr::from(take::<16>(&mut bytes)?).to_canonical(), take(&mut bytes)?);
    let source = SocketAddr::new(ip, u16::from_be_bytes(take(&mut bytes)?));
    Some(ForwardedPacket { time, cookie, source, prefix, length: u16::from_ne_bytes(take(&mut bytes)?).into() })
}
