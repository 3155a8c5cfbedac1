//! Finds the party of a call by its registration, at any node, when an in-dialog request does not reach it.

use super::{Registrar, distributed, trunk_aor, user_aor};
use ::call::effect::UnresponsiveRegisteredParty;
use ::registrar::{Binding, same_uri};
use primitives::clock::Instant;
use routing::AttemptTarget;
use sip::Flow;
use sip::uri::Uri;
use std::sync::Arc;
use std::time::Duration;

/// The minimum and maximum interval for polling the registrar for a party's new registration. The interval grows over
/// time, because a failed site leaves thousands of parties to wait for.
const REREGISTRATION_POLL_INTERVAL_RANGE: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(2)];

/// After waiting this long for a party to register again, its older registrations are tried too, because a connection
/// may have broken long before the call needed it.
const OLD_BINDING_FALLBACK_DELAY: Duration = Duration::from_secs(10);
/// The maximum age of a registration that still counts as a call's party reconnecting. When SIP peers can no longer
/// reach a node, its phones register elsewhere about 10 s before its calls move.
const MAX_RECONNECT_BINDING_AGE: Duration = Duration::from_secs(20);

/// Waits for a flow to the party that was not tried yet; `None` if none appears in time.
pub(crate) async fn wait_for_new_flow(
    registrar: &Arc<Registrar>,
    absent: &UnresponsiveRegisteredParty,
) -> Option<Flow> {
    let aor = match &absent.party {
        AttemptTarget::User(user) => user_aor(user),
        AttemptTarget::Registered(trunk) | AttemptTarget::Trunk(trunk) => trunk_aor(trunk),
    };
    // In a call, a PBX may put the caller's number in its Contact.
    let is_line = matches!(absent.party, AttemptTarget::User(_));
    let me = registrar.cluster.own_node_id();
    let now = supervise::now().mono;
    // A leg may give this node's ID as its edge node, whereas the flows of bindings never do.
    let own = |flow: &Flow| Flow { edge: if flow.edge == me { 0 } else { flow.edge }, ..*flow };
    let tried: Vec<Flow> = absent.tried.iter().map(own).collect();
    let mut search = ReconnectedPhoneSearch {
        contact: &absent.contact,
        tried: &tried,
        is_line,
        began: now,
        is_late: false,
        instance: None,
    };
    loop {
        let searched = supervise::now().mono.since(now);
        let waited = absent.waited + searched;
        search.is_late = waited >= OLD_BINDING_FALLBACK_DELAY;
        let flow = search.pick_untried_flow(&distributed::find_bindings(registrar, &aor).await);
        let pause = (waited / 4).clamp(REREGISTRATION_POLL_INTERVAL_RANGE[0], REREGISTRATION_POLL_INTERVAL_RANGE[1]);
        if flow.is_some() || searched + pause >= absent.timeout {
            let result = if flow.is_some() { "found" } else { "none" };
            metrics::counter!("tandem_flow_searches_total", "result" => result).increment(1);
            return flow;
        }
        tokio::time::sleep(pause).await;
    }
}

/// Determines which of a SIP user's phones is the one in the call.
struct ReconnectedPhoneSearch<'a> {
    contact: &'a str,
    /// The flows already tried, starting with the one that the party's leg was using.
    tried: &'a [Flow],
    is_line: bool,
    /// When the search began.
    began: Instant,
    /// Whether the search has lasted as long as most phones take to reconnect.
    is_late: bool,
    /// The phone's `+sip.instance` (RFC 5626), once its previous registration has been seen.
    instance: Option<Box<str>>,
}

impl ReconnectedPhoneSearch<'_> {
    /// Picks from `bindings` the best flow that belongs to the phone in the call and has not been tried yet.
    fn pick_untried_flow(&mut self, bindings: &[(Binding, Option<Flow>)]) -> Option<Flow> {
        let lost = *self.tried.first()?;
        let own = bindings.iter().find(|(binding, _)| same_uri(&binding.contact, self.contact));
        if let Some(instance) = own.and_then(|(binding, _)| binding.instance.clone()) {
            self.instance = Some(instance);
        }
        let bindings: Vec<_> =
            bindings.iter().filter(|(binding, _)| binding.flow.transport == lost.transport).collect();
        let certain: Vec<_> =
            bindings.iter().filter(|(binding, _)| self.belongs_to_party(binding, &lost) == Some(true)).collect();
        let new = |way: &Option<Flow>| way.filter(|way| self.is_untried_flow(way));
        if let Some(way) = certain.iter().find_map(|(_, way)| new(way)) {
            return Some(way);
        }
        // A wrong guess would reach another phone of the SIP user, whose 481 would end the call. Over UDP a binding
        // stays usable while its node is up, so the party is merely slow. A connection, however, may be gone without
        // the binding showing it.
        if !lost.transport.is_reliable() && certain.iter().any(|(_, way)| way.is_some()) {
            return None;
        }
        let is_only = bindings.len() == 1;
        let unknown = bindings.iter().filter(|(binding, _)| self.belongs_to_party(binding, &lost).is_none());
        unknown.filter(|(binding, _)| self.resembles_phone(binding, &lost, is_only)).find_map(|(_, way)| new(way))
    }

    fn is_untried_flow(&self, way: &Flow) -> bool {
        if way.transport.is_reliable() {
            let is_same = |tried: &Flow| (tried.edge, tried.connection) == (way.edge, way.connection);
            return way.connection != 0 && !self.tried.iter().any(is_same);
        }
        !self.tried.contains(way)
    }

    /// Whether a binding belongs to the party; `None` if that is uncertain.
    fn belongs_to_party(&self, binding: &Binding, lost: &Flow) -> Option<bool> {
        if let (Some(one), Some(other)) = (&binding.instance, &self.instance) {
            return Some(one == other);
        }
        let is_same_socket = !lost.transport.is_reliable() && binding.flow.remote == lost.remote;
        (is_same_socket || same_uri(&binding.contact, self.contact)).then_some(true)
    }

    /// Guesses whether a binding belongs to the phone in the call. A browser keeps its Contact, but a phone's Contact
    /// often contains the port of its connection and so changes on reconnecting. A sole binding must have replaced the
    /// previous one. A similar phone that registered long before is the last resort.
    fn resembles_phone(&self, binding: &Binding, lost: &Flow, is_only: bool) -> bool {
        if !self.is_late && self.began.since(binding.refreshed_at) > MAX_RECONNECT_BINDING_AGE {
            return false;
        }
        // Over UDP a phone may call without registering, while another phone of the same SIP user is registered.
        if is_only && (lost.transport.is_reliable() || binding.flow.remote.ip() == lost.remote.ip()) {
            return true;
        }
        let (Some(one), Some(other)) = (Uri::parse(&binding.contact), Uri::parse(self.contact)) else { return false };
        one.host.eq_ignore_ascii_case(other.host) && (one.user == other.user || !self.is_line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ::registrar::{Aor, Contact, Contacts, Limits, Register};
    use primitives::clock::Now;
    use sip::Transport;
    use std::net::SocketAddr;

    /// A test registration: its Contact, its instance, and the port of its connection (0 if its node is gone).
    type TestBinding<'a> = (&'a str, Option<&'a str>, u16);

    /// The Contact of the phone in the call, which contains its connection's port.
    const OWN_CONTACT: &str = "sip:alice@10.0.0.5:40000;transport=tls";

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], port))
    }

    /// When the search begins.
    const SEARCH_START: Instant = Instant::from_micros(100_000_000);
    /// Phones with this port or a higher one registered half a minute before the search.
    const OLD_BINDING_PORT: u16 = 42_000;

    fn flow(transport: Transport, port: u16) -> Flow {
        let connection = if transport.is_reliable() { port.into() } else { 0 };
        Flow { connection, ..Flow::new(transport, at(5061), at(port)) }
    }

    fn bindings(all: &[TestBinding<'_>]) -> Vec<(Binding, Option<Flow>)> {
        bindings_over(Transport::Tls, all)
    }

    fn bindings_over(transport: Transport, all: &[TestBinding<'_>]) -> Vec<(Binding, Option<Flow>)> {
        let mut aor = Aor::new("sip:alice@user.invalid");
        for (uri, instance, port) in all {
            let mono = if *port < OLD_BINDING_PORT {
                SEARCH_START
            } else {
                Instant::from_micros(SEARCH_START.as_micros() - 30_000_000)
            };
            let now = Now { mono, ..supervise::now() };
            let flow = flow(transport, *port);
            let contact = Contact { uri, q: None, expires: Some(60), instance: *instance, reg_id: None };
            let register = Register {
                user: "alice",
                grant: 0,
                contacts: Contacts::List(&[contact]),
                expires: None,
                call_id: uri,
                cseq: 1,
                flow,
                path: None,
                user_agent: None,
            };
            aor.register(now, &register, &Limits::default()).expect("accepted");
        }
        let way = |binding: &Binding| Some(binding.flow).filter(|flow| flow.remote.port() != 0);
        aor.contacts(SEARCH_START).into_iter().map(|binding| (binding.clone(), way(binding))).collect()
    }

    /// The port at which the phone is found after each poll of the registrations.
    fn found(is_line: bool, looks: &[&[TestBinding<'_>]]) -> Vec<Option<u16>> {
        let tried = &[flow(Transport::Tls, 40_000)];
        let mut search = ReconnectedPhoneSearch {
            contact: OWN_CONTACT,
            tried,
            is_line,
            began: SEARCH_START,
            is_late: false,
            instance: None,
        };
        looks.iter().map(|look| search.pick_untried_flow(&bindings(look)).map(|flow| flow.remote.port())).collect()
    }

    #[test]
    fn a_phone_is_known_again_by_its_contact_without_the_port_or_by_its_instance() {
        let new = "sip:alice@10.0.0.5:40001;transport=tls";
        let desk = "sip:alice@10.0.0.9:5061;transport=tls";
        // The phone's old connection, then its failed node, then its new registration.
        let looks: [&[TestBinding<'_>]; 4] = [
            &[(OWN_CONTACT, None, 40_000)],
            &[(OWN_CONTACT, None, 0)],
            &[(OWN_CONTACT, None, 41_000)],
            &[(new, None, 41_001)],
        ];
        assert_eq!(found(true, &looks), [None, None, Some(41_000), Some(41_001)]);
        // Another phone of the SIP user stayed registered throughout.
        let gone = (OWN_CONTACT, None, 0);
        let beside = (desk, None, 42_000);
        assert_eq!(found(true, &[&[gone, beside], &[gone, beside, (new, None, 41_000)]]), [None, Some(41_000)]);
        assert_eq!(found(true, &[&[(desk, None, 41_000)]]), [Some(41_000)], "it has moved, and nobody else is there");
        let like = (new, None, OLD_BINDING_PORT);
        let other = ("sip:alice@10.0.0.6:5061", None, OLD_BINDING_PORT);
        assert_eq!(found(true, &[&[gone, like], &[like], &[other]]), [None; 3], "these were never away");
        let tried = &[flow(Transport::Tls, 40_000)];
        let mut search = ReconnectedPhoneSearch {
            contact: OWN_CONTACT,
            tried,
            is_line: true,
            began: SEARCH_START,
            is_late: true,
            instance: None,
        };
        assert_eq!(
            search.pick_untried_flow(&bindings(&[gone, like])).map(|flow| flow.remote.port()),
            Some(OLD_BINDING_PORT),
            "nobody else has come"
        );
        // The phone returns on another network, while a similar phone is registered too.
        let moved = "sip:alice@172.16.0.5:40002;transport=tls";
        let like = (new, Some("<two>"), 42_000);
        let looks: [&[TestBinding<'_>]; 2] =
            [&[(OWN_CONTACT, Some("<one>"), 0), like], &[(moved, Some("<one>"), 41_000), like]];
        assert_eq!(found(true, &looks), [None, Some(41_000)]);
    }

    #[test]
    fn a_udp_phone_is_found_at_another_node_and_is_not_confused_with_its_neighbour() {
        let tried = &[flow(Transport::Udp, 40_000)];
        let found = |edge: u64, all: &[TestBinding<'_>]| {
            let mut bindings = bindings_over(Transport::Udp, all);
            bindings.iter_mut().flat_map(|(_, way)| way).for_each(|way| way.edge = edge);
            let mut search = ReconnectedPhoneSearch {
                contact: OWN_CONTACT,
                tried,
                is_line: true,
                began: SEARCH_START,
                is_late: true,
                instance: None,
            };
            search.pick_untried_flow(&bindings).map(|flow| (flow.edge, flow.remote.port()))
        };
        let own = (OWN_CONTACT, None, 40_000);
        let like = ("sip:alice@10.0.0.5:5062", None, 41_000);
        assert_eq!(found(0, &[own]), None, "that flow was tried");
        assert_eq!(found(3, &[own]), Some((3, 40_000)), "the same NAT port at another node");
        assert_eq!(found(3, &[("sip:other@10.9.9.9", None, 40_000), like]), Some((3, 40_000)), "the same socket");
        assert_eq!(found(0, &[own, like]), None, "its own binding is usable");
        assert_eq!(
            found(0, &[(OWN_CONTACT, None, 0), like]),
            Some((0, 41_000)),
            "its node is gone, and its port has changed"
        );
    }

    #[test]
    fn a_pbx_may_show_another_name_in_its_calls() {
        let look: [TestBinding<'_>; 2] =
            [(OWN_CONTACT, None, 0), ("sip:office@10.0.0.5:5061;transport=tls", None, 41_000)];
        assert_eq!((found(false, &[&look]), found(true, &[&look])), (vec![Some(41_000)], vec![None]));
    }
}
