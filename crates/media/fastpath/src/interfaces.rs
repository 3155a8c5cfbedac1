//! Selects the network interfaces to attach to.

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The loopback interface for a relay on loopback addresses, and otherwise every Ethernet interface with a routable
/// address. That need not be a media address, which may be on a dummy interface or move here later. Bond members and
/// bridge ports have no address, and tunnels have no Ethernet header.
pub(crate) fn select(media: &[IpAddr]) -> nix::Result<Vec<String>> {
    let all: Vec<InterfaceAddress> = getifaddrs()?.collect();
    let kind = if media.iter().all(IpAddr::is_loopback) { libc::ARPHRD_LOOPBACK } else { libc::ARPHRD_ETHER };
    let named = |wanted: &dyn Fn(&nix::sys::socket::SockaddrStorage) -> bool| -> BTreeSet<&String> {
        let found = all.iter().filter(|interface| interface.address.as_ref().is_some_and(wanted));
        found.map(|interface| &interface.interface_name).collect()
    };
    let of_kind = named(&|address| address.as_link_addr().is_some_and(|link| link.hatype() == kind));
    let addressed = named(&|address| {
        address.as_sockaddr_in().is_some()
            || address.as_sockaddr_in6().is_some_and(|v6| !v6.ip().is_unicast_link_local())
    });
    // An IPv4 address may be listed under a label such as `eth0:1`.
    let addressed: BTreeSet<_> = addressed.into_iter().filter_map(|name| name.split(':').next()).collect();
    Ok(of_kind.into_iter().filter(|name| addressed.contains(name.as_str())).cloned().collect())
}
