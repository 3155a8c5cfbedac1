//! The decisions that protect a node from its peers. Pure: the time comes in as a value.

pub mod auth;
pub mod destinations;
pub mod overload;
pub mod rejections;

use std::net::{IpAddr, Ipv6Addr};

/// The key that identifies one source. IPv6 addresses are grouped by /64, since a host controls its whole network (RFC
/// 4291 §2.5.1). IPv4-mapped addresses from a dual-stack socket are unmapped first, or they would all share one /64.
#[must_use]
pub fn network(source: IpAddr) -> IpAddr {
    match source.to_canonical() {
        IpAddr::V4(address) => address.into(),
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into(),
    }
}
