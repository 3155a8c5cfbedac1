//! Moves a trunk's gateways along with its source address.

use crate::column::value::split_host_port;
use crate::rows::{Cidr, Trunk};
use std::net::IpAddr;

/// Moves the gateways at a removed source address to the address that replaces it, if that is unambiguous. The old
/// address may soon be a stranger's.
pub(super) fn move_gateways(was: &Trunk, now: &mut Trunk) {
    let stranded = now.stranded_gateways(was);
    let (&[old], Some(new)) = (stranded.as_slice(), successor(was, now)) else { return };
    // A customer must not direct calls into the provider's internal networks.
    let network = Cidr::holding(old, if old.is_ipv4() { 24 } else { 64 });
    let is_safe = is_public(new) || network.is_some_and(|it| it.holds(new)) || !now.is_unverified_at(new);
    let is_inherited = now.profile.is_some() && !now.overrides("egress.gateways");
    let Some(egress) = &mut now.egress else { return };
    // A vendor's gateways receive the calls of other accounts.
    if !is_safe || is_inherited || egress.buy_deck.is_some() || egress.addresses().any(|used| used == new) {
        return;
    }
    let host = if new.is_ipv4() { new.to_string() } else { format!("[{new}]") };
    for gateway in &mut egress.gateways {
        let at_old = split_host_port(&gateway.address).filter(|(host, _)| host.parse() == Ok(old));
        if let Some(port) = at_old.map(|(_, port)| port) {
            gateway.address = port.map_or_else(|| host.clone(), |port| format!("{host}:{port}")).into();
        }
    }
}

/// The only source address that was added, or else the only one that remains.
fn successor(was: &Trunk, now: &Trunk) -> Option<IpAddr> {
    let (old, new) = (&was.ingress.as_ref()?.from, &now.ingress.as_ref()?.from);
    let added: Vec<Cidr> = new.iter().copied().filter(|block| !old.contains(block)).collect();
    let candidates = if added.is_empty() { new } else { &added };
    let [block] = candidates.as_slice() else { return None };
    let host_length = if block.network().is_ipv4() { 32 } else { 128 };
    (block.length() == host_length).then_some(block.network())
}

/// Whether this is a unicast address outside the local, private and shared ranges (RFC 6890).
pub(super) fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            !ip.is_private() && !matches!(ip.octets(), [0 | 127 | 224..=255, ..] | [169, 254, ..] | [100, 64..=127, ..])
        }
        IpAddr::V6(ip) => matches!(ip.segments()[0], 0x2000..=0x3fff),
    }
}
