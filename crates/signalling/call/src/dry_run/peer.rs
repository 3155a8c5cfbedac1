//! The peers of a dry run. They do all that their rows ask for, and offer every codec that could matter.

use crate::context::LocalListeners;
use crate::identity::asserted::escape_user_part;
use crate::input::NextHop;
use routing::plan::essential::EssentialCall;
use routing::{AttemptTarget, CallOrigin, View};
use schema::{Gateway, Srtp, Trunk};
use sip::digest::Challenge;
use sip::{Flow, Message, MessageBuilder, Method, Name, Transport};
use smallvec::SmallVec;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

pub(super) const NO_LISTENER_REASON: &str = "no listener has its transport, IP version and `local_address`";
/// Stand for addresses that only a real call has (RFC 5737, RFC 3849).
const PLACEHOLDER_IPV4: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 251);
const PLACEHOLDER_IPV6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xfb, 0, 0, 0, 0, 0xfb);
/// The codecs that every peer is taken to have, with their payload types and clock rates.
const USUAL_CODECS: [(&str, u8, &str); 5] =
    [("PCMA", 8, "8000"), ("PCMU", 0, "8000"), ("G722", 9, "8000"), ("G729", 18, "8000"), ("opus", 96, "48000/2")];
const FIRST_OTHER_PAYLOAD_TYPE: u8 = 102;

/// An address of the same IP version as `local`.
pub(super) fn placeholder_address(local: IpAddr, port: u16) -> SocketAddr {
    if local.is_ipv4() { (PLACEHOLDER_IPV4, port).into() } else { (PLACEHOLDER_IPV6, port).into() }
}

pub(super) fn requires_srtp(origin: CallOrigin<'_>) -> bool {
    match origin {
        CallOrigin::Trunk(trunk) => trunk.srtp == Srtp::Required,
        CallOrigin::User(user) => user.srtp == Srtp::Required,
    }
}

pub(super) fn describe_target(target: &AttemptTarget) -> String {
    format!("{} {}", if target.trunk().is_some() { "trunk" } else { "user" }, target.name())
}

/// The flow on which a source's call arrives.
///
/// # Errors
/// Why the source cannot reach the node, or `None` if its address is unknown.
pub(super) fn find_arrival(
    view: &View,
    locals: &LocalListeners,
    origin: CallOrigin<'_>,
) -> Result<Flow, Option<&'static str>> {
    let ingress = match origin {
        CallOrigin::Trunk(trunk) => trunk.ingress.as_ref().map(|ingress| (trunk, ingress)),
        CallOrigin::User(_) => None,
    };
    let needs_tls = ingress.is_some_and(|(_, ingress)| ingress.certificate.is_some());
    let mut listeners = Vec::from_iter(locals.sip.iter().filter(|it| !needs_tls || it.transport == Transport::Tls));
    if listeners.is_empty() {
        return Err(Some("the trunk needs a certificate, but there is no TLS listener"));
    }
    let prefers_tls = requires_srtp(origin);
    listeners.sort_by_key(|it| {
        (matches!(it.transport, Transport::Ws | Transport::Wss), it.transport.is_secure() != prefers_tls)
    });
    let sources = match ingress {
        Some((trunk, ingress)) if !ingress.from.is_empty() => {
            // Another trunk may have a smaller block at the start of this one.
            let is_its_own = |address: &IpAddr| view.trunks_from(*address).iter().any(|it| it.name == trunk.name);
            let sources = Vec::from_iter(ingress.from.iter().map(schema::Cidr::network).filter(is_its_own));
            if sources.is_empty() {
                return Err(None);
            }
            sources
        }
        Some((_, ingress)) if ingress.ha1.is_none() && !needs_tls => return Err(None),
        Some(_) | None => vec![PLACEHOLDER_IPV4.into(), PLACEHOLDER_IPV6.into()],
    };
    for listener in listeners {
        if let Some(source) = sources.iter().find(|source| source.is_ipv4() == listener.bound.is_ipv4()) {
            let flow = Flow::new(listener.transport, listener.bound, SocketAddr::new(*source, 5060));
            return Ok(Flow { connection: u64::from(listener.transport.is_reliable()), ..flow });
        }
    }
    Err(Some("no listener has the IP version of the trunk's addresses"))
}

/// The caller's INVITE, which answers `challenge` if there is one. `None` if the rows make no valid request.
pub(super) fn write_invite(call: &EssentialCall<'_>, flow: &Flow, challenge: Option<Challenge>) -> Option<Message> {
    let (ingress, tenant, credentials) = match call.origin {
        CallOrigin::Trunk(trunk) => {
            let ingress = trunk.ingress.as_ref()?;
            (Some(ingress), trunk.tenant.as_ref(), ingress.username.as_deref().zip(ingress.ha1.as_ref()))
        }
        CallOrigin::User(user) => (None, None, Some((&*user.name, &user.ha1))),
    };
    let tech_prefix = ingress.map(|ingress| ingress.tech_prefix.to_string()).unwrap_or_default();
    let host = tenant.map_or_else(|| flow.local.to_string(), |tenant| format!("{tenant}.switch.invalid"));
    let uri = format!("sip:{}@{host}", escape_user_part(&format!("{tech_prefix}{}", call.called)));
    let from = format!(
        "sip:{}@{}",
        escape_user_part(if call.caller.is_empty() { "unknown" } else { call.caller }),
        flow.remote
    );
    let mut builder = MessageBuilder::request(Method::Invite, &uri)
        .header(Name::Via, format_args!("SIP/2.0/{} {};branch=z9hG4bK1", flow.transport.via_token(), flow.remote))
        .header(Name::MaxForwards, 70)
        .header(Name::From, format_args!("<{from}>;tag=1"))
        .header(Name::To, format_args!("<{uri}>"))
        .header(Name::CallId, "dry-run")
        .header(Name::CSeq, "1 INVITE")
        .header(Name::Contact, format_args!("<{from}>"));
    if let Some((mut challenge, (username, ha1))) = challenge.zip(credentials) {
        builder.add(Name::Authorization, challenge.authorize_with(username, ha1, "INVITE", &uri, 1));
    }
    let sdp = write_offer(call, requires_srtp(call.origin));
    let message = Message::parse(builder.finish_with("application/sdp", sdp.as_bytes())).ok()?;
    message.check().ok()?;
    let certificate = ingress.and_then(|ingress| ingress.certificate.as_deref());
    let proven = certificate.map(|name| Arc::from([name.replace('*', "peer").into_boxed_str()]));
    Some(message.from_source(flow.remote).proven_by(proven))
}

/// An offer of the usual codecs and of those that any party lists. The call's own filters then choose.
pub(super) fn write_offer(call: &EssentialCall<'_>, is_keyed: bool) -> String {
    let of_user = |user: &'_ schema::User| user.media.iter().flat_map(|media| media.codecs.clone()).collect::<Vec<_>>();
    let mut listed = match call.origin {
        CallOrigin::Trunk(trunk) => trunk.codecs.clone(),
        CallOrigin::User(user) => of_user(user),
    };
    for attempt in call.attempts {
        match &attempt.target {
            AttemptTarget::Trunk(trunk) | AttemptTarget::Registered(trunk) => {
                listed.extend(trunk.codecs.iter().cloned())
            }
            AttemptTarget::User(user) => listed.extend(of_user(user)),
        }
    }
    listed.sort();
    listed.dedup();
    listed.retain(|name| !name.contains("telephone-event") && !USUAL_CODECS.iter().any(|(usual, ..)| usual == name));
    let others = listed.iter().zip(FIRST_OTHER_PAYLOAD_TYPE..=127).map(|(name, number)| {
        (name.as_str(), number, if matches!(&**name, "AMR-WB" | "EVS" | "G7221") { "16000" } else { "8000" })
    });
    let codecs = Vec::from_iter(USUAL_CODECS.into_iter().chain(others).chain([("telephone-event", 101, "8000")]));
    let numbers = Vec::from_iter(codecs.iter().map(|(_, number, _)| number.to_string())).join(" ");
    let protocol = if is_keyed { "RTP/SAVP" } else { "RTP/AVP" };
    let mut sdp = format!(
        "v=0\r\no=- 1 1 IN IP4 {PLACEHOLDER_IPV4}\r\ns=-\r\nc=IN IP4 {PLACEHOLDER_IPV4}\r\nt=0 0\r\n\
         m=audio 4000 {protocol} {numbers}\r\n"
    );
    for (name, number, rate) in codecs {
        sdp += &format!("a=rtpmap:{number} {name}/{rate}\r\n");
    }
    if is_keyed {
        sdp += &format!("a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:{}\r\n", "B".repeat(40));
    }
    sdp
}

/// The hops of a target. A name resolves to an IP version that the node has, and a phone is registered.
pub(super) fn find_hops(locals: &LocalListeners, target: &AttemptTarget) -> SmallVec<[NextHop; 1]> {
    let prefers_tls = match target {
        AttemptTarget::Trunk(trunk) if trunk.is_local_party() => return [NextHop::to_announcement()].into(),
        AttemptTarget::Trunk(trunk) => {
            let mut gateways = Vec::from_iter(trunk.egress.iter().flat_map(|egress| &egress.gateways));
            gateways.sort_by_key(|gateway| gateway.priority);
            return gateways.into_iter().map(|gateway| to_hop(locals, trunk, gateway)).collect();
        }
        AttemptTarget::Registered(trunk) => trunk.srtp == Srtp::Required,
        AttemptTarget::User(user) => user.srtp == Srtp::Required,
    };
    let rank = |transport: Transport| {
        (matches!(transport, Transport::Ws | Transport::Wss), transport.is_secure() != prefers_tls)
    };
    let Some(listener) = locals.sip.iter().min_by_key(|it| rank(it.transport)) else { return SmallVec::new() };
    let transport = listener.transport;
    let remote = placeholder_address(listener.bound.ip(), 5062);
    let flow = Flow { connection: u64::from(transport.is_reliable()), ..Flow::new(transport, listener.bound, remote) };
    let host = remote.to_string().into();
    let uri = Some(format!("sip:phone@{remote}").into());
    [NextHop { gateway: None, host, uri, route: None, transport, remote, flow: Some(flow), q: 1_000 }].into()
}

fn to_hop(locals: &LocalListeners, trunk: &Trunk, gateway: &Gateway) -> NextHop {
    let transport = match gateway.transport {
        schema::Transport::Udp => Transport::Udp,
        schema::Transport::Tcp => Transport::Tcp,
        schema::Transport::Tls => Transport::Tls,
    };
    let proxy = trunk.egress.as_ref().and_then(|egress| egress.proxy.as_ref());
    let first_hop = Gateway { address: proxy.unwrap_or(&gateway.address).clone(), ..*gateway };
    let (host, port) = first_hop.host_port();
    let port = port.unwrap_or(transport.default_port());
    let remote = host.parse().map(|ip| SocketAddr::new(ip, port)).unwrap_or_else(|_| {
        let allowed = locals.filter_for_trunk(Some(trunk));
        let listener = allowed.sip.iter().find(|listener| listener.transport == transport);
        placeholder_address(listener.map_or(PLACEHOLDER_IPV4.into(), |listener| listener.bound.ip()), port)
    });
    NextHop {
        gateway: Some(gateway.address.clone()),
        host: gateway.address.clone(),
        uri: None,
        route: proxy.map(|proxy| NextHop::outbound_proxy_route(proxy, transport)),
        transport,
        remote,
        flow: None,
        q: 0,
    }
}

/// Whether the node can send to a hop, by the choice that a real INVITE makes.
pub(super) fn has_listener(locals: &LocalListeners, trunk: Option<&Arc<Trunk>>, hop: &NextHop) -> bool {
    hop.flow.is_some()
        || locals.filter_for_trunk(trunk.map(|trunk| &**trunk)).pick_listener(hop.transport, hop.remote).is_some()
}

pub(super) fn is_reachable(locals: &LocalListeners, trunk: &Trunk, gateway: &Gateway) -> bool {
    let hop = to_hop(locals, trunk, gateway);
    locals.filter_for_trunk(Some(trunk)).pick_listener(hop.transport, hop.remote).is_some()
}
