//! The two requests that a trunk's actor sends: OPTIONS to a gateway and REGISTER to a carrier.

use super::faults::TrunkFault;
use super::service_route::{self, CarrierRegistrationRoute};
use super::standby::CarrierRegistrarBindings;
use crate::clients::ClientTransactions;
use crate::transport::resolver::Resolver;
use crate::{hops, random};
use ::call::input::NextHop;
use ::call::rewrite_probe;
use ::trunk::gateway::GatewayRequestOutcome;
use ::trunk::registration::{MAX_REGISTRATION_CHALLENGES, RegisterOutcome};
use bytes::Bytes;
use schema::{Gateway, Registration, Trunk};
use sip::addr::NameAddr;
use sip::digest::Challenge;
use sip::header::expires_seconds;
use sip::{Flow, Message, MessageBuilder, Method, Name, Transport, status};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// The timeout for our REGISTER to one of a carrier's servers, after which the next server is tried.
const CARRIER_REGISTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Registration state kept between REGISTER requests.
#[derive(Clone, Debug)]
pub(crate) struct CarrierRegisterSession {
    call_id: String,
    cseq: u32,
    /// The latest challenges of a proxy and of the registrar.
    challenges: Vec<Challenge>,
    seed: u64,
    /// The carrier's service route.
    service_route: Option<Arc<str>>,
    /// The flow of the last successful REGISTER.
    pub(super) flow: Option<Flow>,
    /// Our Contact URI in the last REGISTER, before the trunk's rules.
    contact: Option<Arc<str>>,
    /// Another node's Contact URI, to remove before the next REGISTER.
    pub(super) replaces: Option<Arc<str>>,
    /// The bindings in the last 2xx response.
    pub(super) bindings: CarrierRegistrarBindings,
}

impl CarrierRegisterSession {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            call_id: format!("r{seed:016x}"),
            cseq: 0,
            challenges: Vec::new(),
            seed,
            service_route: None,
            flow: None,
            contact: None,
            replaces: None,
            bindings: CarrierRegistrarBindings::default(),
        }
    }

    pub(super) fn registration_route(&self, node: placement::NodeId) -> CarrierRegistrationRoute {
        CarrierRegistrationRoute {
            route: self.service_route.clone(),
            server: self.flow.map(|flow| flow.remote),
            source: self.flow.map(|flow| (node, flow.local)),
            contact: self.contact.clone(),
        }
    }
}

/// The flow and advertised address for an outgoing request.
struct OutgoingSipPath {
    flow: Flow,
    advertised: String,
    /// Our host in Contact.
    contact: String,
    /// The Route header for an outbound proxy.
    route: Option<Arc<str>>,
}

impl OutgoingSipPath {
    /// The URI `transport` parameter; empty for UDP.
    fn uri_parameter(&self) -> String {
        match self.flow.transport {
            Transport::Udp => String::new(),
            named @ (Transport::Tcp | Transport::Tls | Transport::Ws | Transport::Wss) => {
                format!(";transport={}", named.param())
            }
        }
    }
}

/// The outcome of a ping, and the cause of a failure.
pub(super) type GatewayPingResult = (GatewayRequestOutcome, Option<TrunkFault>);

/// Resolves targets and sends OPTIONS and REGISTER requests.
#[derive(Clone)]
pub(super) struct TrunkRequestSender {
    pub(super) clients: Arc<ClientTransactions>,
    pub(super) resolver: Resolver,
}

impl TrunkRequestSender {
    fn outgoing_path(
        &self,
        trunk: Option<&Trunk>,
        transport: Transport,
        remote: SocketAddr,
    ) -> Option<OutgoingSipPath> {
        let locals = self.clients.sip_sender.locals.filter_for_trunk(trunk);
        let local = locals.pick_listener(transport, remote)?;
        let flow = Flow::new(transport, local.bound, remote);
        let route = trunk.and_then(hops::proxy_of).map(|proxy| NextHop::outbound_proxy_route(proxy, transport));
        Some(OutgoingSipPath {
            advertised: locals.advertised_address(&flow).into_owned(),
            contact: locals.advertised_address_for_trunk(&flow, trunk).into_owned(),
            route,
            flow,
        })
    }

    /// Pings a gateway with OPTIONS (RFC 3261 §11). All targets are pinged at once, since a call can use any that
    /// answers.
    pub(super) async fn ping_gateway(&self, trunk: Option<&Trunk>, gateway: &Gateway) -> GatewayPingResult {
        let hops = match hops::resolve_gateways(
            &self.resolver,
            std::slice::from_ref(gateway),
            trunk.and_then(hops::proxy_of),
            random::seed(),
        )
        .await
        {
            Ok(hops) => hops,
            Err(why) => return (GatewayRequestOutcome::Silence, Some(TrunkFault::Unresolved(why))),
        };
        let mut asked = JoinSet::new();
        for way in hops.iter().filter_map(|hop| self.outgoing_path(trunk, hop.transport, hop.remote)) {
            let prober = self.clone();
            let branch = self.clients.new_branch(random::seed());
            let request = rewrite_probe(trunk, build_options(gateway, &way, &branch));
            asked.spawn(async move {
                let shown = prober.unless_tls_fails(way.flow, prober.ping_target(&branch, request, way.flow)).await;
                shown.unwrap_or_else(|fault| (GatewayRequestOutcome::Silence, Some(fault)))
            });
        }
        let silent = (GatewayRequestOutcome::Silence, Some(TrunkFault::Silent));
        let mut shown = silent;
        while let Some(answered) = asked.join_next().await {
            match answered.unwrap_or(silent) {
                well @ (GatewayRequestOutcome::Response, _) => return well,
                unavailable @ (GatewayRequestOutcome::Unavailable { .. }, _) => shown = unavailable,
                failed @ (GatewayRequestOutcome::Silence, Some(TrunkFault::Tls(_))) if shown == silent => {
                    shown = failed
                }
                (GatewayRequestOutcome::Silence, _) => {}
            }
        }
        shown
    }

    /// Runs a request, or returns as soon as TLS to its target fails.
    async fn unless_tls_fails<T>(&self, to: Flow, request: impl Future<Output = T>) -> Result<T, TrunkFault> {
        let fault = self.clients.sip_sender.transports.tls_fault(to.remote);
        tokio::select! {
            biased;
            result = request => Ok(result),
            fault = fault, if to.transport == Transport::Tls => Err(TrunkFault::Tls(fault)),
        }
    }

    async fn ping_target(&self, branch: &str, request: Bytes, flow: Flow) -> GatewayPingResult {
        match self.clients.send_request(branch, request, flow).await {
            Ok(response) => {
                let code = response.code().unwrap_or(0);
                let outcome = GatewayRequestOutcome::of(code, retry_after(&response));
                (outcome, (outcome != GatewayRequestOutcome::Response).then_some(TrunkFault::Answers(code)))
            }
            Err(_) => (GatewayRequestOutcome::Silence, Some(TrunkFault::Silent)),
        }
    }

    /// Registers with the carrier for `expires` seconds, or unregisters with 0. Returns the registrar's answer, and the
    /// cause to report if that answer is a failure. Fails over to the next server on timeout or overload (RFC 3263
    /// §4.3).
    pub(super) async fn register_with_carrier(
        &self,
        trunk: &Trunk,
        credentials: &mut CarrierRegisterSession,
        expires: u32,
    ) -> (RegisterOutcome, TrunkFault) {
        self.send_register_with_failover(trunk, credentials, Some(expires)).await
    }

    /// Fetches the bindings into [`CarrierRegisterSession::bindings`] (RFC 3261 §10.2.3), and returns whether that
    /// succeeded.
    pub(super) async fn fetch_bindings(&self, trunk: &Trunk, credentials: &mut CarrierRegisterSession) -> bool {
        for _ in 0..=MAX_REGISTRATION_CHALLENGES {
            let (answer, _) = self.send_register_with_failover(trunk, credentials, None).await;
            if answer != RegisterOutcome::Challenged {
                return matches!(answer, RegisterOutcome::Accepted { .. });
            }
        }
        false
    }

    async fn send_register_with_failover(
        &self,
        trunk: &Trunk,
        credentials: &mut CarrierRegisterSession,
        expires: Option<u32>,
    ) -> (RegisterOutcome, TrunkFault) {
        let mut last = (RegisterOutcome::Silence, TrunkFault::Silent);
        let Some(row) = trunk.egress.as_ref().and_then(|egress| egress.register.as_ref()) else { return last };
        let Some(registrar) = hops::registrar_as_gateway(trunk) else { return last };
        let transport = hops::registration_transport(trunk);
        // The same seed every time: a refresh goes to the server that holds the binding.
        let (host, port) = registrar.host_port();
        let targets = match self.resolver.targets(host, port, transport, credentials.seed).await {
            Ok(targets) => targets,
            Err(why) => return (RegisterOutcome::Silence, TrunkFault::Unresolved(why)),
        };
        for way in targets.iter().filter_map(|target| self.outgoing_path(Some(trunk), target.transport, target.address))
        {
            let asked = tokio::time::timeout(
                CARRIER_REGISTER_TIMEOUT,
                self.register_at(trunk, row, credentials, expires, &way),
            );
            let asked = match self.unless_tls_fails(way.flow, asked).await {
                Ok(asked) => asked,
                Err(fault) => {
                    last = (RegisterOutcome::Silence, fault);
                    continue;
                }
            };
            let (answer, code) = asked.unwrap_or((RegisterOutcome::Silence, 0));
            last = (answer, if code == 0 { TrunkFault::Silent } else { TrunkFault::Answers(code) });
            if answer != RegisterOutcome::Silence && code != status::SERVICE_UNAVAILABLE {
                break;
            }
        }
        last
    }

    /// Removes the replaced binding first (RFC 3261 §10.2.2), because a carrier may admit only one. That takes a
    /// request of its own, because many reject two Contacts.
    async fn register_at(
        &self,
        trunk: &Trunk,
        row: &Registration,
        credentials: &mut CarrierRegisterSession,
        expires: Option<u32>,
        way: &OutgoingSipPath,
    ) -> (RegisterOutcome, u16) {
        if let Some(contact) = credentials.replaces.clone()
            && expires.is_some_and(|seconds| seconds > 0)
        {
            for _ in 0..=MAX_REGISTRATION_CHALLENGES {
                if self.send_register(trunk, row, credentials, (&contact, Some(0)), way).await.0
                    != RegisterOutcome::Challenged
                {
                    break;
                }
            }
            credentials.replaces = None;
        }
        let contact = format!("sip:{}@{}{}", trunk.name, way.contact, way.uri_parameter());
        credentials.contact = Some(contact.as_str().into());
        self.send_register(trunk, row, credentials, (&contact, expires), way).await
    }

    /// Sends one REGISTER, and returns the answer with its status code. Without `expires`, it changes no binding.
    async fn send_register(
        &self,
        trunk: &Trunk,
        row: &Registration,
        credentials: &mut CarrierRegisterSession,
        (contact, expires): (&str, Option<u32>),
        way: &OutgoingSipPath,
    ) -> (RegisterOutcome, u16) {
        let branch = self.clients.new_branch(random::seed());
        let uri = format!("sip:{}", row.registrar);
        let us = format!("<sip:{}@{}>", row.user().replace('@', "%40"), row.domain());
        credentials.cseq += 1;
        let builder = begin_request(Method::Register, &uri, way, &branch)
            .header(Name::From, format_args!("{us};tag={:x}", random::seed()))
            .header(Name::To, &us)
            .header(Name::CallId, &credentials.call_id)
            .header(Name::CSeq, format_args!("{} REGISTER", credentials.cseq))
            .header(Name::Contact, format_args!("<{contact}>"))
            // An edge proxy may refuse a client that does not support its Path header (RFC 3327 §5.2).
            .header(Name::Supported, "path")
            .header(Name::Expires, expires.unwrap_or(0));
        let Ok(request) = Message::parse(rewrite_probe(Some(trunk), builder.finish())) else {
            return (RegisterOutcome::Silence, 0);
        };
        let contact = request.contact().map_or(contact, |contact| contact.uri);
        // A fetch drops its Contact only now, because the registrar lists ours as the trunk's rules wrote it.
        let omitted: &[Name] = if expires.is_some() { &[] } else { &[Name::Contact, Name::Expires] };
        let mut builder = MessageBuilder::reopen(&request, omitted);
        // Once challenged, send credentials pre-emptively, to save a round trip on every refresh.
        for challenge in &mut credentials.challenges {
            let value =
                challenge.authorize(row.digest_name(), &row.password, "REGISTER", request.uri(), random::seed());
            builder.add(challenge.header(), value);
        }
        match self.clients.send_request(&branch, builder.finish(), way.flow).await {
            Ok(response) => {
                (read_register_outcome(&response, credentials, contact, way.flow), response.code().unwrap_or(0))
            }
            Err(_) => (RegisterOutcome::Silence, 0),
        }
    }
}

fn retry_after(response: &Message) -> Option<Duration> {
    response.retry_after().map(|seconds| Duration::from_secs(seconds.into()))
}

fn read_register_outcome(
    response: &Message,
    credentials: &mut CarrierRegisterSession,
    contact: &str,
    flow: Flow,
) -> RegisterOutcome {
    let refused = || RegisterOutcome::Refused { retry_after: retry_after(response) };
    match response.code().unwrap_or(0) {
        200..300 => {
            credentials.service_route = service_route::service_route_of_response(response);
            credentials.flow = Some(flow);
            credentials.bindings = read_bindings(response, contact);
            RegisterOutcome::Accepted { expires: granted_expiry(response, contact) }
        }
        status::UNAUTHORIZED | status::PROXY_AUTHENTICATION_REQUIRED => {
            Challenge::choose(response).map_or_else(refused, |challenge| {
                credentials.challenges.retain(|former| former.header() != challenge.header());
                credentials.challenges.push(challenge);
                RegisterOutcome::Challenged
            })
        }
        status::INTERVAL_TOO_BRIEF => response
            .get(Name::MinExpires)
            .and_then(|seconds| seconds.trim().parse().ok())
            .map_or_else(refused, |min_expires| RegisterOutcome::TooBrief { min_expires }),
        _ => {
            // Some registrars answer a nonce that they have forgotten with 403 instead of a new challenge.
            credentials.challenges.clear();
            refused()
        }
    }
}

/// The cluster's bindings in a response. All nodes use the same user part, unlike other devices on the account.
fn read_bindings(response: &Message, contact: &str) -> CarrierRegistrarBindings {
    let listed = || response.values(Name::Contact).filter_map(NameAddr::parse);
    let others = listed().filter(|addr| addr.uri != contact && addr.uri.split('@').next() == contact.split('@').next());
    let longest = others.filter_map(|addr| addr.params.get("expires").map(expires_seconds)).max();
    CarrierRegistrarBindings {
        has_ours: listed().any(|addr| addr.uri == contact),
        others_end: longest.map(|seconds| supervise::now().mono + Duration::from_secs(seconds.into())),
    }
}

/// The expiry granted to our Contact. The response also lists other bindings (RFC 3261 §10.3). If the registrar rewrote
/// our Contact, falls back to Expires, then to the shortest expiry.
fn granted_expiry(response: &Message, contact: &str) -> Option<u32> {
    let listed: Vec<(bool, u32)> = response
        .values(Name::Contact)
        .filter_map(NameAddr::parse)
        .filter_map(|addr| Some((addr.uri == contact, expires_seconds(addr.params.get("expires")?))))
        .collect();
    let ours = listed.iter().find(|(ours, _)| *ours).map(|(_, seconds)| *seconds);
    ours.or_else(|| response.get(Name::Expires).map(expires_seconds)).or_else(|| listed.iter().map(|(_, s)| *s).min())
}

fn build_options(gateway: &Gateway, way: &OutgoingSipPath, branch: &str) -> Bytes {
    let uri = format!("sip:{}{}", gateway.address, way.uri_parameter());
    let us = format!("<sip:ping@{}>", way.contact);
    begin_request(Method::Options, &uri, way, branch)
        .header(Name::From, format_args!("{us};tag={:x}", random::seed()))
        .header(Name::To, format_args!("<{uri}>"))
        .header(Name::CallId, format_args!("{:016x}", random::seed()))
        .header(Name::CSeq, "1 OPTIONS")
        .header(Name::Contact, us)
        .header(Name::Accept, "application/sdp")
        .finish()
}

fn begin_request(method: Method, uri: &str, way: &OutgoingSipPath, branch: &str) -> MessageBuilder {
    let via =
        format_args!("SIP/2.0/{} {};branch={branch};rport", way.flow.transport.via_token(), way.advertised).to_string();
    let mut builder = MessageBuilder::request(method, uri).header(Name::Via, via);
    if let Some(route) = &way.route {
        builder.add(Name::Route, route);
    }
    builder.header(Name::MaxForwards, 70).header(Name::UserAgent, "Tandem")
}
