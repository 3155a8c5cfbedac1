//! Applies the node's destination rules to outgoing SIP messages and to the media addresses in SDP.

use protection::destinations::OutboundAddressPolicy;
use relay::{RemoteAddress, StreamSdpUpdate};
use routing::View;
use schema::Trunk;
use sip::Flow;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// The rules that decide to which addresses this node may send SIP and media.
#[derive(Debug)]
pub(crate) struct DestinationAddressGuard {
    sip: OutboundAddressPolicy,
    media: OutboundAddressPolicy,
}

impl DestinationAddressGuard {
    /// Creates the destination rules from the configured `rules`, adding the node's own SIP listeners (bound and
    /// advertised) and media addresses.
    pub(crate) fn new(mut rules: OutboundAddressPolicy, listeners: &[SocketAddr], media: &relay::Options) -> Self {
        let addresses = media.addresses.iter().chain(&media.advertise).copied();
        rules.own.extend(listeners.iter().map(SocketAddr::ip).chain(addresses));
        // Such a node can only serve peers on its own machine.
        let is_local = |addresses: &[IpAddr]| !addresses.is_empty() && addresses.iter().all(IpAddr::is_loopback);
        if !media.still && (is_local(&media.addresses) || is_local(&media.advertise)) {
            rules
                .allowed
                .extend(["127.0.0.0/8", "::1/128"].iter().filter_map(|text| text.parse::<schema::Cidr>().ok()));
        }
        // Relayed datagrams would reach a SIP listener from the node's own address, which a trunk may trust.
        let closed = [&rules.closed, listeners].concat();
        Self { media: OutboundAddressPolicy { closed, ..rules.clone() }, sip: rules }
    }

    /// Whether a SIP message may be sent on `flow`. A refusal is counted.
    pub(crate) fn permits_sip(&self, flow: &Flow, is_response: bool, view: impl FnOnce() -> Arc<View>) -> bool {
        // A response goes to the source address of its request, and so does a message on the peer's own connection.
        let seen = if is_response || flow.connection != 0 { flow.remote.ip() } else { flow.local.ip() };
        let is_permitted = self.sip.permits(flow.remote, Some(seen))
            || self.sip.permits(flow.remote, Some(flow.remote.ip()))
                && view().trunks().any(|trunk| is_configured_address(trunk, flow.remote));
        count_if_refused(is_permitted, "sip")
    }

    /// Whether the service of a stream may be contacted at `to`. A loopback address requires that the URL
    /// `names_this_machine`, because a DNS answer is not the operator's decision. A refusal is counted.
    pub(crate) fn permits_service(&self, to: SocketAddr, names_this_machine: bool) -> bool {
        count_if_refused(self.media.permits(to, names_this_machine.then_some(Ipv4Addr::LOCALHOST.into())), "stream")
    }

    /// Whether RTP may be sent to this port and RTCP to the next, for a party whose SIP comes from `host`. A refusal is
    /// counted.
    pub(crate) fn permits_media(&self, (ip, port): (IpAddr, u16), host: Option<IpAddr>) -> bool {
        let ports = [port, port.saturating_add(1)];
        count_if_refused(ports.into_iter().all(|port| self.media.permits((ip, port).into(), host)), "media")
    }

    /// Removes forbidden addresses from a party's SDP parameters. Its media then goes to the source address of its SIP,
    /// as for a party behind NAT.
    pub(crate) fn remove_forbidden_addresses(&self, update: &mut StreamSdpUpdate) {
        let host = update.host;
        update.rtcp = update.rtcp.filter(|rtcp| count_if_refused(self.media.permits(*rtcp, host), "media"));
        let (named, port) = match update.remote {
            RemoteAddress::At(named) => (Some(named), named.port()),
            RemoteAddress::Unknown { port, .. } => (None, port),
            RemoteAddress::Nowhere => return,
        };
        let permits = |ip| self.permits_media((ip, port), host);
        if named.is_some_and(|named| named.ip().is_unspecified() || permits(named.ip())) {
            return;
        }
        if !host.is_none_or(permits) {
            update.remote = RemoteAddress::Nowhere;
        } else if named.is_some() {
            update.remote = RemoteAddress::Unknown { host: None, port };
        }
    }
}

/// Whether the address `to` is explicitly configured on `trunk`: as a gateway, proxy or registrar, or as a single-host
/// source address that the provider has set.
fn is_configured_address(trunk: &Trunk, to: SocketAddr) -> bool {
    let gateways = crate::hops::first_hops(trunk);
    let is_gateway = |gateway: schema::Gateway| {
        let (host, port) = gateway.host_port();
        let is_host = host.parse() == Ok(to.ip()) || host == "localhost" && to.ip().is_loopback();
        is_host && port.map_or(matches!(to.port(), 5060 | 5061), |port| port == to.port())
    };
    let mut sources = trunk.ingress.iter().flat_map(schema::Ingress::verified);
    gateways.chain(crate::hops::registrar_as_gateway(trunk)).any(is_gateway)
        || sources.any(|block| block.network() == to.ip() && block.length() >= if to.is_ipv4() { 32 } else { 128 })
}

fn count_if_refused(is_permitted: bool, kind: &'static str) -> bool {
    if !is_permitted {
        metrics::counter!("tandem_destinations_refused_total", "kind" => kind).increment(1);
    }
    is_permitted
}

#[cfg(test)]
mod tests {
    use super::*;
    use relay::Side;
    use sip::Transport;

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn guard(own: &str) -> DestinationAddressGuard {
        let rules = OutboundAddressPolicy { closed: vec![at("127.0.0.1:8060")], ..OutboundAddressPolicy::default() };
        DestinationAddressGuard::new(rules, &[at(own)], &relay::Options::new(vec![at(own).ip()], 20_000..=20_099))
    }

    fn restricted(guard: &DestinationAddressGuard, named: &str, host: &str) -> RemoteAddress {
        let mut update =
            StreamSdpUpdate { host: host.parse().ok(), ..StreamSdpUpdate::new(0, Side::A, Some(at(named))) };
        update.rtcp = Some(at("169.254.7.7:80"));
        guard.remove_forbidden_addresses(&mut update);
        assert_eq!(update.rtcp, None);
        update.remote
    }

    #[test]
    fn a_forbidden_media_address_is_replaced_by_the_source_of_the_sip() {
        let guard = guard("192.0.2.1:5060");
        let peer = "198.51.100.7";
        for named in ["127.0.0.1:4000", "169.254.7.7:4000", "192.0.2.1:5060", "192.0.2.1:5059"] {
            assert_eq!(restricted(&guard, named, peer), RemoteAddress::Unknown { host: None, port: at(named).port() });
        }
        for (named, host) in [("203.0.113.9:4000", peer), ("192.0.2.1:20000", peer), ("127.0.0.1:4000", "127.0.0.1")] {
            assert_eq!(restricted(&guard, named, host), RemoteAddress::At(at(named)));
        }
        assert_eq!(restricted(&guard, "127.0.0.1:8060", "127.0.0.1"), RemoteAddress::Nowhere);
    }

    #[test]
    fn a_node_on_loopback_sends_to_loopback() {
        assert_eq!(restricted(&guard("127.0.1.1:5060"), "127.0.9.1:4000", ""), RemoteAddress::At(at("127.0.9.1:4000")));
    }

    #[test]
    fn requests_go_to_loopback_only_if_a_trunk_names_the_destination() {
        let tables = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n[[trunk]]\nname = \"local\"\naccount = \"a\"\n\
            [trunk.egress]\ngateways = [{ address = \"127.0.0.1:5080\" }]";
        let view = Arc::new(testkit::tables::view(tables));
        let permits = |to, is_response| {
            let flow = Flow::new(Transport::Tcp, at("192.0.2.1:5060"), at(to));
            guard("192.0.2.1:5060").permits_sip(&flow, is_response, || view.clone())
        };
        assert!(permits("127.0.0.1:5080", false) && permits("203.0.113.9:5060", false));
        assert!(!permits("127.0.0.1:5432", false) && !permits("169.254.7.7:80", false));
        assert!(permits("127.0.0.1:40000", true) && !permits("127.0.0.1:8060", true));
    }
}
