//! Finds the host's address in its interfaces and routing tables. It sends nothing.

use anyhow::{Context as _, ensure};
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::net::if_::InterfaceFlags;
use std::io::{self, IsTerminal as _, Write as _};
use std::net::IpAddr;

/// The only plausible address, or the one that the user chooses.
///
/// # Errors
/// There is none, or there are several and no terminal.
pub(super) fn detect() -> anyhow::Result<IpAddr> {
    let all = getifaddrs().context("cannot list the network interfaces; pass --address")?.filter_map(usable).collect();
    let [ipv4, ipv6] =
        ["/proc/net/route", "/proc/net/ipv6_route"].map(|path| std::fs::read_to_string(path).unwrap_or_default());
    let found = candidates(all, &ipv4, &ipv6);
    if let [only] = found[..] {
        return Ok(only);
    }
    ensure!(!found.is_empty(), "this host has no network address; to try Tandem locally, pass --address 127.0.0.1");
    let list = found.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
    ensure!(io::stdin().is_terminal(), "this host has several addresses: {list}; choose one with --address");
    write!(io::stderr(), "This host has the addresses {list}. Which one is for Tandem? ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    answer.trim().parse().ok().with_context(|| format!("{:?} is not an IP address; write one of {list}", answer.trim()))
}

/// An address that other hosts can reach, with its interface.
fn usable(entry: InterfaceAddress) -> Option<(String, IpAddr)> {
    let address = entry.address?;
    let ipv4 = address.as_sockaddr_in().map(|it| it.ip()).filter(|ip| !ip.is_link_local()).map(IpAddr::V4);
    let ipv6 = address.as_sockaddr_in6().map(|it| it.ip()).filter(|ip| !ip.is_unicast_link_local()).map(IpAddr::V6);
    let ip = ipv4.or(ipv6).filter(|ip| !ip.is_loopback() && entry.flags.contains(InterfaceFlags::IFF_UP))?;
    // An IPv4 address may be listed under a label such as `eth0:1`.
    Some((entry.interface_name.split(':').next()?.to_owned(), ip))
}

/// The addresses on an interface with a default route of their family, preferring IPv4; all if there is no such route.
fn candidates(all: Vec<(String, IpAddr)>, ipv4_routes: &str, ipv6_routes: &str) -> Vec<IpAddr> {
    // The columns of the interface, and of the mask or prefix length.
    for (is_ipv4, routes, name, mask) in [(true, ipv4_routes, 0, 7), (false, ipv6_routes, 9, 1)] {
        let is_default =
            |line: &&str| line.split_whitespace().nth(mask).is_some_and(|it| it.bytes().all(|digit| digit == b'0'));
        let uplinks: Vec<&str> =
            routes.lines().filter(is_default).filter_map(|line| line.split_whitespace().nth(name)).collect();
        let routed =
            all.iter().filter(|(interface, ip)| ip.is_ipv4() == is_ipv4 && uplinks.contains(&interface.as_str()));
        let routed: Vec<IpAddr> = routed.map(|(_, ip)| *ip).collect();
        if !routed.is_empty() {
            return routed;
        }
    }
    all.into_iter().map(|(_, ip)| ip).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_route_decides_between_interfaces_and_families() {
        let all = [("docker0", "172.17.0.1"), ("eth0", "192.0.2.11"), ("eth0", "2001:db8::11")];
        let all = all.map(|(name, ip)| (name.to_owned(), ip.parse::<IpAddr>().unwrap()));
        let local = "docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
        let ipv4 = format!("{local}eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n");
        let ipv6 = format!("{0} 00 {0} 00 {0} 00000400 00000001 00000000 00000003     eth0\n", "0".repeat(32));
        assert_eq!(candidates(all.to_vec(), &ipv4, &ipv6), [all[1].1]);
        assert_eq!(candidates(all.to_vec(), local, &ipv6), [all[2].1]);
        assert_eq!(candidates(all.to_vec(), local, "").len(), 3);
    }
}
