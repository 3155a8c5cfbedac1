//! Builds the INVITE that an attempt would send, without placing a call. It uses the code of real calls.

use crate::context::{NodeContext, NodeContextWithTime};
use crate::core::CommonState;
use crate::core::attempt::CallAttempt;
use crate::core::resources::GrantedHops;
use crate::effect::Effect;
use crate::id::CallId;
use crate::identity::asserted::escape_user_part;
use crate::identity::source::TrunkOrUser;
use crate::input::NextHop;
use crate::note::TraceNote;
use crate::setup::{offer, portability, write_invite};
use crate::state::arriving;
use primitives::clock::Now;
use routing::{Attempt, CallOrigin};
use schema::Srtp;
use sip::{Flow, Message, MessageBuilder, Method, Name, Transport};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use trunk::AttemptFailure;

/// Stands for addresses that only a real call has (RFC 5737).
const PREVIEW_PLACEHOLDER_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// Stands for the relay's port.
const PREVIEW_PLACEHOLDER_RELAY_PORT: u16 = 20_000;

/// The caller's INVITE in a preview.
#[derive(Clone, Copy, Debug)]
pub struct PreviewCallerInvite<'a> {
    /// The calling trunk or SIP user.
    pub origin: CallOrigin<'a>,
    /// The user part of the Request-URI.
    pub called: &'a str,
    /// The user part of From.
    pub caller: &'a str,
    /// Further headers, as names and values.
    pub headers: &'a [(&'a str, &'a str)],
    /// The SDP offer; empty for a late offer, and `None` for one with the common audio codecs.
    pub sdp: Option<&'a str>,
    /// Whether routing found it to be an emergency call.
    pub is_emergency: bool,
    /// What a lookup has decided for the call.
    pub decision: Option<&'a crate::record::AcceptedDecision>,
}

/// The result of a preview.
#[derive(Clone, Debug, Default)]
pub struct OutgoingInvitePreview {
    /// The lines of the INVITE, without secrets; empty if none would be sent.
    pub invite: Vec<String>,
    /// Why none would be sent.
    pub failure: Option<&'static str>,
    /// The [`TraceNote::Rule`]s of both legs.
    pub notes: Vec<TraceNote>,
}

impl PreviewCallerInvite<'_> {
    /// The INVITE that `attempt` sends to its first gateway; `None` if the sample's headers make no valid request.
    #[must_use]
    pub fn preview_outgoing_invite(
        &self,
        cx: &NodeContext<'_>,
        now: Now,
        attempt: &Attempt,
    ) -> Option<OutgoingInvitePreview> {
        self.preview_invite_to_hop(cx, now, attempt, preview_hop(attempt))
    }

    /// Like [`Self::preview_outgoing_invite`], for a given hop.
    pub(crate) fn preview_invite_to_hop(
        &self,
        cx: &NodeContext<'_>,
        now: Now,
        attempt: &Attempt,
        hop: NextHop,
    ) -> Option<OutgoingInvitePreview> {
        let context = NodeContextWithTime::new(cx, now);
        let source = match self.origin {
            CallOrigin::Trunk(trunk) => TrunkOrUser::Trunk(Arc::new(trunk.clone())),
            CallOrigin::User(user) => TrunkOrUser::User(Arc::new(user.clone())),
        };
        let mut core = CommonState::new(CallId { shard: 0, epoch: 0, call: 0 }, 0);
        let remote = SocketAddr::new(PREVIEW_PLACEHOLDER_IP, Transport::Udp.default_port());
        let flow = Flow::new(Transport::Udp, remote, remote);
        let invite = Arc::new(self.build_invite(source.srtp_policy())?);
        arriving::adopt_caller(&mut core, &context, source, 0, &invite, &flow).ok()?;
        if self.is_emergency {
            crate::setup::emergency::prepare_call(&mut core, &context, &routing::PlannedAttempts::default());
        } else {
            portability::read_invite(&mut core, &context);
        }
        let caller = core.caller.as_mut()?;
        caller.is_emergency = self.is_emergency;
        if let Some(decision) = self.decision {
            caller.findings.get_or_insert_default().decision = Some(Box::new(decision.clone()));
            caller.apply_caller_id_from_lookup();
        }
        let mut attempt = CallAttempt::new(1, attempt.clone(), now, now.mono);
        attempt.flags.is_emergency = self.is_emergency;
        attempt.hops = GrantedHops::without_grant(vec![hop]);
        write_invite::prepare_attempt(&mut core, &context, &mut attempt);
        if let Some(streams) = offer::prepare_media(&mut core, &context, &mut attempt) {
            core.resources.on_relay_ports_result(true);
            core.media.set_relay_ports(
                streams
                    .iter()
                    .map(|_| [SocketAddr::new(PREVIEW_PLACEHOLDER_IP, PREVIEW_PLACEHOLDER_RELAY_PORT); 2])
                    .collect(),
            );
        }
        let failure = write_invite::send_or_wake(&mut core, &context, &mut attempt).err();
        let failure = failure.map(|failure| match core.setup.media_mismatch {
            Some(unfit) => unfit.cdr_reason(),
            None if matches!(failure, AttemptFailure::Transport) => {
                "this node has no listener for the trunk's transport and `local_address`"
            }
            None => failure.reject().reason,
        });
        let mut preview = OutgoingInvitePreview { failure, ..OutgoingInvitePreview::default() };
        for effect in core.effects {
            if let Effect::Send { bytes, .. } = effect {
                preview.invite = bytes.split_inclusive(|byte| *byte == b'\n').map(format_invite_line).collect();
            } else if let Effect::Note(note @ TraceNote::Rule { .. }) = effect {
                preview.notes.push(note);
            }
        }
        Some(preview)
    }

    fn build_invite(&self, srtp: Srtp) -> Option<Message> {
        let uri = |user: &str| format!("sip:{}@{PREVIEW_PLACEHOLDER_IP}", escape_user_part(user));
        let caller = uri(if self.caller.is_empty() { "unknown" } else { self.caller });
        let mut builder = MessageBuilder::request(Method::Invite, &uri(self.called))
            .header(Name::Via, format_args!("SIP/2.0/UDP {PREVIEW_PLACEHOLDER_IP};branch=z9hG4bK1"))
            .header(Name::From, format_args!("<{caller}>;tag=1"))
            .header(Name::To, format_args!("<{}>", uri(self.called)))
            .header(Name::CallId, "preview")
            .header(Name::CSeq, "1 INVITE")
            .header(Name::Contact, format_args!("<{caller}>"));
        self.headers.iter().for_each(|(name, value)| builder.add_as(name, value));
        let sdp = self.sdp.map_or_else(|| usual_offer(srtp), str::to_owned);
        let sdp: String = sdp.trim().lines().flat_map(|line| [line, "\r\n"]).collect();
        Message::parse(builder.finish_with("application/sdp", sdp.as_bytes())).ok().filter(|it| it.check().is_ok())
    }
}

fn usual_offer(srtp: Srtp) -> String {
    let key = format!("a=crypto:1 AES_CM_128_HMAC_SHA1_80 inline:{}", "B".repeat(40));
    let (protocol, key) = if srtp == Srtp::Required { ("RTP/SAVP", &*key) } else { ("RTP/AVP", "") };
    format!(
        "v=0\no=- 1 1 IN IP4 {PREVIEW_PLACEHOLDER_IP}\ns=-\nc=IN IP4 {PREVIEW_PLACEHOLDER_IP}\nt=0 0\nm=audio 4000 {protocol} 8 0 9 18 96 101\n\
         a=rtpmap:8 PCMA/8000\na=rtpmap:0 PCMU/8000\na=rtpmap:9 G722/8000\na=rtpmap:18 G729/8000\n\
         a=rtpmap:96 opus/48000/2\na=rtpmap:101 telephone-event/8000\n{key}"
    )
}

/// A line of the INVITE as text. Binary data, such as ISUP, is written in hexadecimal.
fn format_invite_line(line: &[u8]) -> String {
    let line = line.strip_suffix(b"\r\n").unwrap_or(line);
    let is_text = |text: &&str| !text.contains(|sign: char| sign.is_control() && !sign.is_ascii_whitespace());
    let Some(text) = str::from_utf8(line).ok().filter(is_text) else {
        return line.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ");
    };
    // A real signature would let a token with read access place a call with any caller ID.
    if text.starts_with("Identity:") {
        return "Identity: (not shown)".to_owned();
    }
    // SRTP keys derive from the cluster's secret.
    text.split_once(" inline:")
        .map_or_else(|| text.trim_end().to_owned(), |(start, _)| format!("{start} (key not shown)"))
}

/// The first gateway, or a stand-in for a registered contact. Names are not resolved.
fn preview_hop(attempt: &Attempt) -> NextHop {
    let egress = attempt.target.trunk().and_then(|trunk| trunk.egress.as_ref());
    let gateway = egress.and_then(|egress| egress.gateways.iter().min_by_key(|gateway| gateway.priority));
    let transport = match gateway.map(|gateway| gateway.transport).unwrap_or_default() {
        schema::Transport::Udp => Transport::Udp,
        schema::Transport::Tcp => Transport::Tcp,
        schema::Transport::Tls => Transport::Tls,
    };
    let proxy = if gateway.is_some() { egress.and_then(|egress| egress.proxy.as_deref()) } else { None };
    let ip = gateway.and_then(|gateway| gateway.host_port().0.parse().ok()).unwrap_or(PREVIEW_PLACEHOLDER_IP);
    NextHop {
        gateway: gateway.map(|gateway| gateway.address.clone()),
        host: gateway.map_or_else(|| "contact.invalid".into(), |gateway| gateway.address.clone()),
        uri: None,
        route: proxy.map(|proxy| NextHop::outbound_proxy_route(proxy, transport)),
        transport,
        remote: SocketAddr::new(ip, transport.default_port()),
        flow: None,
        q: 0,
    }
}
