//! A peer's address in a stored CDR or checkpoint: the octets of its IP address, and then its port.

use std::net::{IpAddr, SocketAddr};

/// Empty for no address, or for that of a local party.
pub fn pack(address: Option<SocketAddr>) -> Vec<u8> {
    let Some(address) = address.filter(|it| !it.ip().is_unspecified()) else { return Vec::new() };
    let [high, low] = address.port().to_be_bytes();
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => {
            let [a, b, c, d] = ip.octets();
            vec![a, b, c, d, high, low]
        }
        IpAddr::V6(ip) => [&ip.octets()[..], &[high, low]].concat(),
    }
}

/// The stored address, if there is one.
#[must_use]
pub fn unpack(bytes: &[u8]) -> Option<SocketAddr> {
    let (ip, port) = bytes.split_last_chunk()?;
    let ip = <[u8; 4]>::try_from(ip).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(ip).map(IpAddr::from));
    Some(SocketAddr::new(ip.ok()?, u16::from_be_bytes(*port)))
}
