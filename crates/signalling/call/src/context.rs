//! A call's read-only view of its node while it processes an input: tables, settings, local addresses and the time.

use crate::settings::Settings;
use primitives::clock::{Instant, Now};
use primitives::ip::{AddressScope, IpRoutingTable};
use schema::{Cidr, Trunk};
use sip::{Flow, Transport};
use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

/// A local SIP listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalListener {
    /// The listener's transport.
    pub transport: Transport,
    /// The bound address, as in [`sip::Flow::local`].
    pub bound: SocketAddr,
    /// The advertised host and port, used in our Via and Contact. IPv6 addresses are in brackets.
    pub advertised: Box<str>,
}

impl LocalListener {
    /// Whether a host name is advertised. A name is valid on both sides of a NAT and appears in the certificate.
    fn advertises_host_name(&self) -> bool {
        self.advertised.parse::<SocketAddr>().is_err()
    }
}

/// The node's SIP listeners.
#[derive(Clone, Debug, Default)]
pub struct LocalListeners {
    /// The listeners, in order of preference.
    pub sip: Vec<LocalListener>,
    /// Local networks: those on our side of a NAT, or one of two networks that we bridge. Peers there reach our bound
    /// addresses directly.
    pub networks: Vec<Cidr>,
    /// The routing table, if the node has several addresses to choose from.
    pub routes: Option<Arc<dyn IpRoutingTable>>,
}

impl LocalListeners {
    /// Picks the listener for reaching `remote`, among those with the same transport and address family. Prefers one on
    /// a specific route to `remote`, then one that is in a local network exactly when `remote` is, then one on the
    /// default route, and then the first.
    #[must_use]
    pub fn pick_listener(&self, transport: Transport, remote: SocketAddr) -> Option<&LocalListener> {
        let is_local = self.is_in_local_network(remote.ip());
        let fits = |local: &&LocalListener| local.transport == transport && local.bound.is_ipv4() == remote.is_ipv4();
        let route_to = |address| self.routes.as_ref()?.to(address);
        let route = route_to(remote.ip());
        self.sip.iter().filter(fits).min_by_key(|local| {
            let shared = if route.is_some() && route_to(local.bound.ip()) == route { route } else { None };
            (
                shared.is_none_or(|route| route.is_default),
                self.is_in_local_network(local.bound.ip()) != is_local,
                shared.is_none(),
            )
        })
    }

    /// The listener for another transport to a peer that knows us as `local`. It has the same address if possible.
    pub(crate) fn find_sibling_listener(
        &self,
        local: IpAddr,
        transport: Transport,
        remote: SocketAddr,
    ) -> Option<&LocalListener> {
        let same = self.sip.iter().find(|it| it.transport == transport && it.bound.ip() == local);
        if same.is_some() && local.is_ipv4() == remote.is_ipv4() { same } else { self.pick_listener(transport, remote) }
    }

    /// The address by which to choose the media address for a party whose SIP comes from `heard`, and whose SDP has
    /// `declared`. A private address without a specific route is taken to be behind NAT.
    pub(crate) fn peer_ip_for_media_routing(&self, heard: IpAddr, declared: IpAddr) -> IpAddr {
        let Some(routes) = &self.routes else { return declared };
        let heard = heard.to_canonical();
        let may_be_hidden = [heard, declared].map(AddressScope::of) == [AddressScope::Private; 2]
            && heard.is_ipv4() == declared.is_ipv4();
        if may_be_hidden && routes.to(declared).is_none_or(|route| route.is_default) { heard } else { declared }
    }

    /// A flow from this node to `remote`, without a connection, that takes the place of `former`.
    pub(crate) fn build_replacement_flow(&self, former: &Flow, remote: SocketAddr) -> Flow {
        Flow::new(
            former.transport,
            self.pick_listener(former.transport, remote).map_or(former.local, |it| it.bound),
            remote,
        )
    }

    /// Returns our `host:port` as advertised in Via and Contact to the remote end of `flow`.
    #[must_use]
    pub fn advertised_address(&self, flow: &Flow) -> Cow<'_, str> {
        let is_itself = self.is_in_local_network(flow.remote.ip()) && !flow.local.ip().is_unspecified();
        // The internal flow between calls has no listener, so any of our addresses serves as its name.
        let any = || if flow.is_between_calls() { self.sip.first() } else { None };
        match self
            .find_by_bound_address(flow.transport, flow.local)
            .or_else(any)
            .filter(|local| !is_itself || local.advertises_host_name())
        {
            Some(local) => Cow::Borrowed(&*local.advertised),
            None => Cow::Owned(flow.local.to_string()),
        }
    }

    /// Like [`Self::advertised_address`], with the trunk's `tenant` before a host name.
    #[must_use]
    pub fn advertised_address_for_trunk(&self, flow: &Flow, trunk: Option<&Trunk>) -> Cow<'_, str> {
        let own_address = self.advertised_address(flow);
        match trunk.and_then(|trunk| trunk.tenant.as_ref()) {
            Some(tenant) if own_address.parse::<SocketAddr>().is_err() => Cow::Owned(format!("{tenant}.{own_address}")),
            _ => own_address,
        }
    }

    /// The listeners from which requests to a trunk may be sent. There may be none on this node.
    #[must_use]
    pub fn filter_for_trunk(&self, trunk: Option<&Trunk>) -> Cow<'_, Self> {
        let Some(allowed) = trunk.map(|trunk| &trunk.local_address).filter(|allowed| !allowed.is_empty()) else {
            return Cow::Borrowed(self);
        };
        let is_allowed = |local: &&LocalListener| allowed.iter().any(|block| block.holds(local.bound.ip()));
        Cow::Owned(Self {
            sip: self.sip.iter().filter(is_allowed).cloned().collect(),
            networks: self.networks.clone(),
            routes: self.routes.clone(),
        })
    }

    fn is_in_local_network(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.holds(address))
    }

    /// The listener bound to `bound`, or to the wildcard address with that port. Falls back to one with the same
    /// transport and address family.
    #[must_use]
    pub fn find_by_bound_address(&self, transport: Transport, bound: SocketAddr) -> Option<&LocalListener> {
        let exact = self.sip.iter().find(|local| local.transport == transport && local.bound == bound);
        let any = || {
            let has_all =
                |local: &&LocalListener| local.bound.ip().is_unspecified() && local.bound.port() == bound.port();
            self.sip.iter().filter(has_all).find(|l| l.transport == transport && l.bound.is_ipv4() == bound.is_ipv4())
        };
        exact.or_else(any).or_else(|| self.pick_listener(transport, bound))
    }
}

/// The configuration and listeners of the node, which are passed to a call with every input.
#[derive(Clone, Copy, Debug)]
pub struct NodeContext<'a> {
    /// The configuration tables.
    pub view: &'a routing::View,
    /// The settings of this node.
    pub settings: &'a Settings,
    /// The listeners of this node.
    pub locals: &'a LocalListeners,
}

/// The node's `NodeContext` together with the current time, as seen while a call processes one input.
#[derive(Clone, Copy)]
pub(crate) struct NodeContextWithTime<'a> {
    pub(crate) view: &'a routing::View,
    pub(crate) settings: &'a Settings,
    pub(crate) locals: &'a LocalListeners,
    pub(crate) now: Now,
}

impl<'a> NodeContextWithTime<'a> {
    pub(crate) const fn new(cx: &NodeContext<'a>, now: Now) -> Self {
        Self { view: cx.view, settings: cx.settings, locals: cx.locals, now }
    }
}

/// The instant `ago` before `now`, saturating at the clock's origin.
pub(crate) fn instant_before(now: Instant, ago: Duration) -> Instant {
    let micros = u64::try_from(ago.as_micros()).unwrap_or(u64::MAX);
    Instant::from_micros(now.as_micros().saturating_sub(micros))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    /// Builds listeners from pairs of bound and advertised address.
    fn locals(listeners: &[(&str, &str)], network: &str) -> LocalListeners {
        let local = |(bound, advertised): &(&str, &str)| LocalListener {
            transport: Transport::Udp,
            bound: address(bound),
            advertised: (*advertised).into(),
        };
        LocalListeners {
            sip: listeners.iter().map(local).collect(),
            networks: vec![network.parse().expect("a network")],
            routes: None,
        }
    }

    /// The address advertised to a peer, and the local address from which it is reached.
    fn advertised(locals: &LocalListeners, remote: &str) -> (String, String) {
        let remote = address(remote);
        let local = locals.pick_listener(Transport::Udp, remote).expect("a listener").bound;
        (locals.advertised_address(&Flow::new(Transport::Udp, local, remote)).into_owned(), local.to_string())
    }

    #[test]
    fn multihomed_node_advertises_its_address_in_each_peers_network() {
        let own = |address: &str| (address.to_owned(), address.to_owned());
        let listeners = [("203.0.113.5:5060", "203.0.113.5:5060"), ("10.0.0.5:5060", "10.0.0.5:5060")];
        let locals = locals(&listeners, "10.0.0.0/8");
        assert_eq!(advertised(&locals, "10.9.9.9:5060"), own("10.0.0.5:5060"));
        assert_eq!(advertised(&locals, "198.51.100.9:5060"), own("203.0.113.5:5060"));
    }

    #[test]
    fn specific_route_outranks_local_networks_which_outrank_the_default_route() {
        use primitives::ip::{IpNetwork, IpRoute};
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let route = |(block, bits, network)| {
            (IpNetwork { address: ip(block), bits }, IpRoute { network: ip(network), is_default: bits == 0 })
        };
        let routes = [
            ("10.1.0.0", 16, "10.1.0.5"),
            ("198.51.100.0", 24, "10.1.0.5"),
            ("203.0.113.0", 24, "203.0.113.5"),
            ("0.0.0.0", 0, "10.2.0.5"),
        ];
        let listeners = ["10.1.0.6:5060", "10.1.0.5:5060", "10.2.0.5:5060", "203.0.113.5:5060"].map(|at| (at, at));
        let locals =
            LocalListeners { routes: Some(Arc::new(routes.map(route).to_vec())), ..locals(&listeners, "10.0.0.0/8") };
        for (peer, listener) in [("198.51.100.9:5060", 0), ("10.9.9.9:5060", 2), ("192.0.2.9:5060", 3)] {
            assert_eq!(advertised(&locals, peer).1, listeners[listener].0, "{peer}");
        }
        assert_eq!(locals.peer_ip_for_media_routing(ip("10.1.7.7"), ip("192.168.1.2")), ip("10.1.7.7"));
        assert_eq!(locals.peer_ip_for_media_routing(ip("10.9.9.9"), ip("10.1.7.7")), ip("10.1.7.7"));
    }

    #[test]
    fn advertised_host_name_is_the_same_on_both_sides_of_a_nat() {
        let locals = locals(&[("10.0.0.5:5061", "sip.own.test:5061")], "10.0.0.0/8");
        for partner in ["10.9.9.9:5061", "198.51.100.9:5061"] {
            assert_eq!(advertised(&locals, partner).0, "sip.own.test:5061");
        }
    }

    #[test]
    fn behind_a_nat_local_peers_get_the_bound_address() {
        let locals = locals(&[("10.0.0.5:5060", "203.0.113.5:5060")], "10.0.0.0/8");
        assert_eq!(advertised(&locals, "10.9.9.9:5060").0, "10.0.0.5:5060");
        assert_eq!(advertised(&locals, "198.51.100.9:5060").0, "203.0.113.5:5060");
    }

    #[test]
    fn flow_between_calls_has_an_advertised_address_on_an_ipv6_only_node() {
        let locals = locals(&[("[2001:db8::5]:5060", "[2001:db8::5]:5060")], "10.0.0.0/8");
        assert_eq!(locals.advertised_address(&Flow::between_calls()), "[2001:db8::5]:5060");
    }
}
