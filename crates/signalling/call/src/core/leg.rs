//! A leg (a dialog and its network flow), and a path (the pair of legs that the B2BUA connects).

use crate::context::LocalListeners;
use crate::core::negotiation::Negotiation;
use crate::effect::MediaSide;
use crate::identity::source::TrunkOrUser;
use crate::input::ANNOUNCEMENT_PSEUDO_FLOW;
use bytes::Bytes;
use primitives::clock::Instant;
use sip::dialog::Dialog;
use sip::session_timer::SessionTimer;
use sip::uri::{Scheme, Uri};
use sip::{AddressScope, Flow, Message, Method, Name, Transport};
use std::net::{IpAddr, SocketAddr};

/// The placeholder attempt number of a party that joined the call through an INVITE with Replaces (RFC 3891). Such a
/// party holds no channel, has no CDR row and is not counted in metrics.
pub(crate) const REPLACES_ATTEMPT_NUMBER: u32 = u32::MAX;

/// One leg of a call: the SIP dialog with one party, the flow that reaches it, and its session timer.
#[derive(Clone, Debug)]
pub(crate) struct Leg {
    pub(crate) dialog: Dialog,
    /// The flow for outgoing requests.
    pub(crate) flow: Flow,
    /// The flow to the party through the call's previous node, kept as a fallback until the party has responded to this
    /// node.
    pub(crate) previous_node_flow: Option<Box<Flow>>,
    /// The peer is behind NAT, so `flow` follows the source address of its messages instead of its Contact.
    pub(crate) is_behind_nat: bool,
    pub(crate) timer: Option<SessionTimer>,
    /// When the session timer started.
    pub(crate) timer_since: Instant,
    /// Whether the peer allows UPDATE (RFC 3311).
    pub(crate) allows_update: bool,
    /// The number of consecutive unanswered session refreshes.
    pub(crate) unanswered_refreshes: u8,
    /// The attempt that created the leg: 0 for the caller, and [`REPLACES_ATTEMPT_NUMBER`] for a party that joined
    /// through Replaces.
    pub(crate) attempt: u32,
    /// The trunk or SIP user that joined through Replaces, or has left. Any other is found by `attempt`.
    pub(crate) joined_party: Option<Box<TrunkOrUser>>,
    /// The peer has sent BYE, but the call continues because its transfer is in progress.
    pub(crate) has_hung_up: bool,
    pub(crate) negotiation: Negotiation,
    /// The other party has changed the session at the relay, and this one has not been offered the change.
    pub(crate) is_outdated: bool,
}

impl Leg {
    /// Creates the leg for a dialog established by `message`, received on `flow`. `roams`: the peer is authenticated by
    /// digest, not by address.
    pub(crate) fn new(dialog: Dialog, flow: Flow, roams: bool, message: &Message, locals: &LocalListeners) -> Self {
        let allows_update = message.lists(Name::Allow, Method::Update.token());
        let mut leg = Self { allows_update, ..Self::from_dialog((dialog, flow, roams)) };
        leg.set_flow_to_next_hop(&flow, via_of(message), locals);
        leg
    }

    /// The leg of a dialog whose flow, and whether that is pinned, is already known.
    pub(crate) fn from_dialog((dialog, flow, is_behind_nat): (Dialog, Flow, bool)) -> Self {
        Self {
            dialog,
            flow,
            previous_node_flow: None,
            is_behind_nat,
            timer: None,
            timer_since: Instant::default(),
            allows_update: false,
            unanswered_refreshes: 0,
            attempt: 0,
            joined_party: None,
            has_hung_up: false,
            negotiation: Negotiation::Idle,
            is_outdated: false,
        }
    }

    /// The confirmed leg of a party that joins with this INVITE, which is answered with our `tag`.
    pub(crate) fn from_joining_invite(
        invite: &Message,
        tag: &str,
        flow: Flow,
        source: Option<TrunkOrUser>,
        locals: &LocalListeners,
    ) -> Option<Self> {
        let mut dialog = Dialog::uas(invite, tag)?;
        dialog.confirm_as_uas();
        let leg = Self::new(dialog, flow, invite.has(Name::Authorization), invite, locals);
        Some(Self { attempt: REPLACES_ATTEMPT_NUMBER, joined_party: source.map(Box::new), ..leg })
    }

    /// Whether the party is a player or a stream of ours, to which no SIP message is sent.
    pub(crate) fn is_internal_media_endpoint(&self) -> bool {
        self.flow == ANNOUNCEMENT_PSEUDO_FLOW
    }

    /// Starts or clears the session timer.
    pub(crate) fn start_session_timer(&mut self, now: Instant, timer: Option<SessionTimer>) {
        self.timer = timer;
        self.timer_since = now;
    }

    /// Updates the remote target and allowed methods from a 2xx to our request.
    pub(crate) fn refresh_remote_target(&mut self, answer: &Message, locals: &LocalListeners) {
        self.note_allowed_methods(answer);
        if self.dialog.refresh_target(answer) && !self.is_behind_nat {
            let heard = self.flow;
            self.set_flow_to_next_hop(&heard, None, locals);
        }
    }

    /// Confirms the leg's dialog with `answer`, the 2xx to our initial INVITE. `heard` is the flow that the INVITE was
    /// sent on.
    pub(crate) fn confirm_dialog(&mut self, answer: &Message, heard: &Flow, locals: &LocalListeners) {
        self.note_allowed_methods(answer);
        self.dialog.confirm_as_uac(answer);
        if !self.is_behind_nat {
            self.set_flow_to_next_hop(heard, None, locals);
        }
    }

    /// Updates the leg from an incoming request. A peer that changed networks signals it with INVITE or UPDATE. For a
    /// peer behind NAT, any request updates the address.
    pub(crate) fn update_from_request(&mut self, request: &Message, flow: &Flow, locals: &LocalListeners) {
        if !matches!(
            request.method(),
            Method::Invite | Method::Update | Method::Refer | Method::Subscribe | Method::Notify
        ) {
            if self.is_behind_nat {
                self.flow = *flow;
            }
            return;
        }
        self.note_allowed_methods(request);
        self.dialog.refresh_target(request);
        self.set_flow_to_next_hop(flow, via_of(request), locals);
    }

    fn note_allowed_methods(&mut self, message: &Message) {
        if message.get(Name::Allow).is_some() {
            self.allows_update = message.lists(Name::Allow, Method::Update.token());
        }
    }

    /// Adapts the leg after a takeover: skips the CSeq numbers that earlier owners may have used, plus `sequence_gap`,
    /// and sends further requests from this node. A flow through another node's socket is unaffected by the takeover
    /// and stays in use. `returns` means that the party reconnects by itself.
    pub(crate) fn adapt_after_takeover(&mut self, locals: &LocalListeners, sequence_gap: u32, returns: bool) {
        self.dialog.take_over(sequence_gap);
        if self.flow.edge != 0 || self.flow.is_between_calls() {
            return;
        }
        // Keep the lost connection's remote address: it distinguishes the party's old registration from its next one.
        let remote = if returns && self.transport_forbids_new_connection() {
            self.flow.remote
        } else {
            self.address_for_other_nodes()
        };
        self.flow = locals.build_replacement_flow(&self.flow, remote);
    }

    /// A flow directly from this node to the party, bypassing the node that holds the leg's socket. `None` if the party
    /// cannot be reached that way.
    pub(crate) fn direct_flow(&self, locals: &LocalListeners, is_certified: bool) -> Option<Flow> {
        let remote = self.listening_address();
        let is_reachable =
            self.accepts_connections(is_certified) && !AddressScope::hides(remote.ip(), self.flow.remote.ip());
        is_reachable.then(|| locals.build_replacement_flow(&self.flow, remote))
    }

    /// Whether the transport lets another node open a flow to the party. Over TLS the name in the party's certificate
    /// must be known.
    pub(crate) fn accepts_connections(&self, is_certified: bool) -> bool {
        !self.transport_forbids_new_connection() || (is_certified && self.flow.transport == Transport::Tls)
    }

    /// Whether the leg's transport keeps us from opening a new connection to the party. A WebRTC client does not
    /// listen, and a phone has no TLS server certificate, although a proxy in the route set may have one.
    fn transport_forbids_new_connection(&self) -> bool {
        match self.flow.transport {
            Transport::Udp | Transport::Tcp => false,
            Transport::Tls => self.dialog.route_set().next().is_none(),
            Transport::Ws | Transport::Wss => true,
        }
    }

    /// Whether the party is unreachable until it reconnects: it has no connection to us, and we cannot open one. Always
    /// `false` for WebSocket, where the transport reports a missing connection itself.
    pub(crate) fn awaits_reconnection(&self) -> bool {
        let has_way = self.flow.connection != 0 || self.flow.edge != 0 || self.flow.transport.is_web();
        !has_way && self.transport_forbids_new_connection()
    }

    /// The address at which another node reaches the party. UDP keeps the old remote address. A new connection goes to
    /// the dialog's next hop, if that is an IP address.
    pub(crate) fn address_for_other_nodes(&self) -> SocketAddr {
        if self.flow.edge == 0 { self.listening_address() } else { self.flow.remote }
    }

    fn listening_address(&self) -> SocketAddr {
        let transport = self.flow.transport;
        if !transport.is_reliable() {
            return self.flow.remote;
        }
        let next = Uri::parse(self.dialog.next_hop()).and_then(|uri| address_of(&uri, transport));
        next.filter(|(meant, _)| *meant == transport).map_or(self.flow.remote, |(_, address)| address)
    }

    /// Sets the leg's flow so that requests go to the dialog's next hop (RFC 3261 §12.2.1.1). Falls back to `heard`,
    /// the flow that the peer's message arrived on, if the hop is a host name (not resolved here) or behind NAT. An
    /// existing connection to the hop's host is used while it lasts; after that a new one is opened to the hop.
    pub(crate) fn set_flow_to_next_hop(&mut self, heard: &Flow, via: Option<IpAddr>, locals: &LocalListeners) {
        if heard.is_between_calls() {
            self.flow = *heard;
            self.is_behind_nat = true;
            return;
        }
        let hop = Uri::parse(self.dialog.next_hop()).and_then(|uri| address_of(&uri, heard.transport));
        let Some((transport, remote)) = hop else {
            self.flow = *heard;
            return;
        };
        self.is_behind_nat = is_natted(remote.ip(), heard.remote.ip(), via, self.is_behind_nat);
        if self.is_behind_nat {
            self.flow = *heard;
        } else if transport == heard.transport && remote.is_ipv4() == heard.local.is_ipv4() {
            let connection = if remote.ip() == heard.remote.ip() { heard.connection } else { 0 };
            self.flow = Flow { remote, connection, ..*heard };
        } else {
            self.flow = locals
                .find_sibling_listener(heard.local.ip(), transport, remote)
                .map_or(*heard, |local| Flow::new(transport, local.bound, remote));
        }
    }
}

/// The transport and IP address that a URI specifies.
fn address_of(uri: &Uri<'_>, usual: Transport) -> Option<(Transport, SocketAddr)> {
    let transport = match (uri.transport().unwrap_or(usual), usual) {
        // With `sips:` the parameter names the transport under TLS (RFC 3261 §26.2.2), and secure WebSocket is also
        // written `ws`.
        (Transport::Tcp, Transport::Tls) if uri.scheme == Scheme::Sips => Transport::Tls,
        (Transport::Ws, Transport::Wss) => Transport::Wss,
        (named, _) => named,
    };
    Some((transport, SocketAddr::new(uri.ip()?, uri.port.unwrap_or(transport.default_port()))))
}

/// The address that a request's sender advertises in its Via.
fn via_of(message: &Message) -> Option<IpAddr> {
    if message.is_request() { message.top_via().and_then(|via| sip::uri::host_ip(via.host)) } else { None }
}

/// Whether a peer appears to be behind NAT, so that it must be reached at its source address (`heard`) instead of the
/// address that it advertises (`hop`). A digest-authenticated peer (`roams`) is assumed to be behind NAT unless its Via
/// has its source address.
fn is_natted(hop: IpAddr, heard: IpAddr, via: Option<IpAddr>, roams: bool) -> bool {
    let is_elsewhere = hop != heard && via == Some(hop) && !heard.is_loopback();
    is_elsewhere || hop.is_unspecified() || (roams && via != Some(heard)) || AddressScope::hides(hop, heard)
}

/// A pair of legs that the B2BUA connects: a dialog with the callee, and the corresponding dialog with the caller.
#[derive(Clone, Debug)]
pub(crate) struct LegPair {
    pub(crate) legs: [Leg; 2],
    /// The SDP from the callee's provisional response.
    pub(crate) early_sdp: Option<Bytes>,
    /// The attempt that created this pair of dialogs.
    pub(crate) attempt: u32,
    /// The INVITE transaction that created this pair of dialogs; 0 once it is no longer relevant.
    pub(crate) invite: u32,
    /// The caller has received a response in this dialog.
    pub(crate) is_announced: bool,
    /// The RSeq of the callee's last response for which we have sent the PRACK ourselves; 0 if there is none.
    pub(crate) rseq: u32,
    /// The session of this early dialog is no longer that of the INVITE's offer.
    pub(crate) is_renegotiated: bool,
    /// The callee has completed a further exchange, so SDP in its responses to the INVITE is outdated (RFC 6337
    /// §3.1.1).
    pub(crate) has_early_update: bool,
}

impl LegPair {
    /// A pair whose caller has had no response. `invite` is the transaction that has created it, or 0.
    pub(crate) const fn new(legs: [Leg; 2], attempt: u32, invite: u32) -> Self {
        Self {
            legs,
            early_sdp: None,
            attempt,
            invite,
            is_announced: false,
            rseq: 0,
            is_renegotiated: false,
            has_early_update: false,
        }
    }

    /// Stores the callee's SDP from an exchange after its early answer.
    pub(crate) fn replace_early_sdp(&mut self, sdp: Bytes) {
        self.early_sdp = Some(sdp);
        self.has_early_update = true;
    }

    /// The callee's SDP that applies after its `response` to the INVITE.
    pub(crate) fn callee_sdp_after_response(&self, response: &Message) -> Option<Bytes> {
        if self.has_early_update { self.early_sdp.clone() } else { response.sdp() }
    }

    pub(crate) fn leg(&self, side: MediaSide) -> &Leg {
        &self.legs[side.index()]
    }

    pub(crate) fn leg_mut(&mut self, side: MediaSide) -> &mut Leg {
        &mut self.legs[side.index()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::LocalListener;
    use sip::Transport;

    fn local(transport: Transport, address: &str) -> LocalListener {
        LocalListener { transport, bound: address.parse().expect("an address"), advertised: address.into() }
    }

    fn here() -> LocalListeners {
        LocalListeners {
            sip: vec![
                local(Transport::Udp, "203.0.113.2:5060"),
                local(Transport::Tcp, "203.0.113.2:5062"),
                local(Transport::Udp, "[2001:db8::2]:5060"),
            ],
            ..LocalListeners::default()
        }
    }

    /// The leg of a caller with source address `remote` and this Contact.
    fn leg(transport: Transport, remote: &str, contact: &str, edge: u64, pinned: bool) -> Leg {
        let invite = format!(
            "INVITE sip:b@us SIP/2.0\r\nVia: SIP/2.0/UDP 192.0.2.1;branch=z9hG4bK1\r\nFrom: <sip:a@h>;tag=1\r\n\
             To: <sip:b@us>\r\nCall-ID: c\r\nCSeq: 1 INVITE\r\nContact: <{contact}>\r\n\r\n"
        );
        let invite = Message::parse(Bytes::from(invite)).expect("valid");
        let local = "198.51.100.1:5060".parse().expect("an address");
        let flow = Flow { edge, connection: 7, ..Flow::new(transport, local, remote.parse().expect("an address")) };
        let dialog = Dialog::uas(&invite, "near").expect("a dialog");
        Leg::new(dialog, flow, pinned, &invite, &LocalListeners::default())
    }

    /// The destination of requests to a caller with source address `heard` and these Via and Contact addresses.
    fn way(heard: &str, via: &str, contact: &str, roams: bool) -> String {
        let heard = heard.parse::<SocketAddr>().expect("an address");
        let via = sip::uri::host_ip(via);
        let mut leg = leg(Transport::Udp, "192.0.2.1:5060", contact, 0, false);
        leg.is_behind_nat = roams;
        leg.set_flow_to_next_hop(
            &Flow::new(Transport::Udp, "198.51.100.1:5060".parse().expect("an address"), heard),
            via,
            &here(),
        );
        leg.flow.remote.to_string()
    }

    #[test]
    fn requests_go_to_the_contact_unless_its_address_is_private() {
        for (heard, via, contact, goes) in [
            // Redundant SBCs, a load balancer, or a host name in Via.
            ("192.0.2.1:5060", "192.0.2.1", "sip:a@192.0.2.9:5070", "192.0.2.9:5070"),
            ("192.0.2.1:40000", "10.0.0.5", "sip:a@192.0.2.1:5070", "192.0.2.1:5070"),
            ("192.0.2.1:5060", "sbc.example.com", "sip:a@192.0.2.9", "192.0.2.9:5060"),
            ("10.0.0.1:5060", "10.0.0.1", "sip:a@10.0.0.2", "10.0.0.2:5060"),
            // Behind NAT, on the Internet or within a company network.
            ("192.0.2.1:1024", "192.168.1.5", "sip:a@192.168.1.5", "192.0.2.1:1024"),
            ("192.0.2.1:1024", "192.0.2.1", "sip:a@100.64.1.5", "192.0.2.1:1024"),
            ("10.0.0.1:1024", "192.168.1.5", "sip:a@192.168.1.5", "10.0.0.1:1024"),
            ("127.0.0.1:1024", "127.0.0.1", "sip:a@10.0.0.9", "127.0.0.1:1024"),
            ("192.0.2.1:1024", "192.0.2.1", "sip:a@0.0.0.0", "192.0.2.1:1024"),
            // Host names are not resolved here.
            ("192.0.2.1:1024", "192.0.2.1", "sip:a@pbx.example.com", "192.0.2.1:1024"),
        ] {
            assert_eq!(way(heard, via, contact, false), goes, "{heard} {via} {contact}");
        }
        // A digest-authenticated peer behind NAT may advertise a wrong public address.
        assert_eq!(way("192.0.2.1:1024", "192.168.1.5", "sip:a@192.0.2.1:5060", true), "192.0.2.1:1024");
        assert_eq!(way("192.0.2.1:1024", "192.0.2.1", "sip:a@192.0.2.1:5070", true), "192.0.2.1:5070");
    }

    #[test]
    fn connection_is_reused_unless_the_contact_names_another_public_host() {
        let own = leg(Transport::Tcp, "192.0.2.1:40000", "sip:a@192.0.2.1:5070;transport=tcp", 0, false);
        assert_eq!((own.flow.remote.to_string(), own.flow.connection), ("192.0.2.1:5070".into(), 7));
        let other = leg(Transport::Tcp, "192.0.2.1:40000", "sip:a@192.0.2.9:5070;transport=tcp", 0, false);
        assert_eq!((other.flow.remote.to_string(), other.flow.connection), ("192.0.2.9:5070".into(), 0));
        let natted = leg(Transport::Tcp, "192.0.2.1:40000", "sip:a@10.0.0.1;transport=tcp", 0, false);
        assert_eq!((natted.flow.remote.to_string(), natted.flow.connection), ("192.0.2.1:40000".into(), 7));
    }

    #[test]
    fn tls_peer_stays_on_tls_unless_it_requests_another_transport() {
        for (contact, expected) in [
            ("sip:a@192.0.2.1:5071", Transport::Tls),
            ("sip:a@192.0.2.1:5071;transport=tls", Transport::Tls),
            ("sips:a@192.0.2.1:5071", Transport::Tls),
            ("sips:a@192.0.2.1:5071;transport=tcp", Transport::Tls),
        ] {
            let leg = leg(Transport::Tls, "192.0.2.1:40000", contact, 0, false);
            let key_exchange = (leg.flow.transport, leg.flow.remote.to_string(), leg.flow.connection);
            assert_eq!(key_exchange, (expected, "192.0.2.1:5071".into(), 7), "{contact}");
        }
        let browser = leg(Transport::Wss, "192.0.2.1:40000", "sip:a@192.0.2.1:443;transport=ws", 0, false);
        assert_eq!((browser.flow.transport, browser.flow.connection), (Transport::Wss, 7));
    }

    fn moved(mut leg: Leg) -> (String, String, u64, u64) {
        let promised = leg.address_for_other_nodes();
        leg.adapt_after_takeover(&here(), 0, false);
        assert_eq!(promised, leg.flow.remote, "what the pace goes by is where it goes");
        (leg.flow.local.to_string(), leg.flow.remote.to_string(), leg.flow.connection, leg.flow.edge)
    }

    #[test]
    fn takeover_keeps_the_udp_destination_and_uses_a_local_listener() {
        let pinned = leg(Transport::Udp, "192.0.2.9:1024", "sip:a@10.0.0.1", 0, true);
        assert_eq!(moved(pinned), ("203.0.113.2:5060".into(), "192.0.2.9:1024".into(), 0, 0));
        let wide = leg(Transport::Udp, "[2001:db8::9]:5060", "sip:a@[2001:db8::9]", 0, false);
        assert_eq!(moved(wide), ("[2001:db8::2]:5060".into(), "[2001:db8::9]:5060".into(), 0, 0));
    }

    #[test]
    fn a_connection_of_the_former_node_is_replaced_by_one_to_the_next_hop() {
        let leg_of = |contact| leg(Transport::Tcp, "192.0.2.1:40000", contact, 0, true);
        let next = leg_of("sip:a@192.0.2.1:5070;transport=tcp");
        assert_eq!(moved(next), ("203.0.113.2:5062".into(), "192.0.2.1:5070".into(), 0, 0));
        // Host names are not resolved here, and a different transport means a different hop.
        for contact in ["sip:a@carrier.example", "sip:a@192.0.2.1;transport=udp"] {
            assert_eq!(moved(leg_of(contact)).1, "192.0.2.1:40000", "{contact}");
        }
    }

    #[test]
    fn a_peer_that_accepts_connections_is_reached_at_its_contact_and_others_keep_their_address() {
        let moved = |transport, returns| {
            let mut leg = leg(transport, "192.0.2.1:40000", "sip:a@192.0.2.1:5070", 0, false);
            leg.flow.remote = "192.0.2.1:40000".parse().expect("an address");
            assert!(!leg.awaits_reconnection(), "{transport:?}: it has a connection");
            leg.adapt_after_takeover(&here(), 0, returns);
            (leg.flow.remote.port(), leg.awaits_reconnection())
        };
        assert_eq!(moved(Transport::Tls, true), (40000, true), "a phone");
        assert_eq!(moved(Transport::Wss, true), (40000, false), "a browser, of which the transport tells");
        assert_eq!(moved(Transport::Tcp, true), (5070, false));
        assert_eq!(moved(Transport::Tls, false).0, 5070, "a gateway");
    }

    #[test]
    fn takeover_keeps_a_connection_held_by_a_third_node() {
        let held = leg(Transport::Tcp, "192.0.2.1:40000", "sip:a@10.0.0.1;transport=tcp", 9, true);
        assert_eq!(moved(held), ("198.51.100.1:5060".into(), "192.0.2.1:40000".into(), 7, 9));
    }
}
