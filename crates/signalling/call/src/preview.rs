//! Builds the INVITE that an attempt would send, without placing a call. It uses the code of real calls.

use crate::context::{Context, Env};
use crate::core::Core;
use crate::core::attempt::Try;
use crate::core::resources::GrantedHops;
use crate::effect::Effect;
use crate::id::CallId;
use crate::identity::asserted::escaped;
use crate::identity::source::Source;
use crate::input::Hop;
use crate::note::Note;
use crate::setup::write_invite::{self, Content};
use crate::state::arriving;
use primitives::clock::Now;
use routing::{Attempt, Origin};
use sip::{Builder, Flow, Message, Method, Name, Transport};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

/// Stands for addresses that only a real call has (RFC 5737).
const SOMEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1));

/// The caller's INVITE in a preview.
#[derive(Clone, Copy, Debug)]
pub struct Sample<'a> {
    /// The calling trunk or SIP user.
    pub origin: Origin<'a>,
    /// The user part of the Request-URI.
    pub called: &'a str,
    /// The user part of From.
    pub caller: &'a str,
    /// Further headers, as names and values.
    pub headers: &'a [(&'a str, &'a str)],
    /// Whether routing found it to be an emergency call.
    pub is_emergency: bool,
}

/// The result of a preview.
#[derive(Clone, Debug, Default)]
pub struct Preview {
    /// The request line and headers; empty if this node has no listener from which to send them.
    pub invite: Vec<String>,
    /// The [`Note::Rule`]s of both legs.
    pub notes: Vec<Note>,
}

impl Sample<'_> {
    /// The INVITE that `attempt` sends to its first gateway; `None` if the sample's headers make no valid request.
    #[must_use]
    pub fn preview(&self, cx: &Context<'_>, now: Now, attempt: &Attempt) -> Option<Preview> {
        let env = Env::new(cx, now);
        let source = match self.origin {
            Origin::Trunk(trunk) => Source::Trunk(Arc::new(trunk.clone())),
            Origin::User(user) => Source::User(Arc::new(user.clone())),
        };
        let mut core = Core::new(CallId { shard: 0, epoch: 0, call: 0 }, 0);
        let remote = SocketAddr::new(SOMEWHERE, Transport::Udp.default_port());
        let flow = Flow::new(Transport::Udp, remote, remote);
        arriving::adopt(&mut core, &env, source, 0, &Arc::new(self.invite()?), &flow).ok()?;
        if self.is_emergency {
            crate::setup::emergency::prepare(&mut core, &env, &routing::Plan::default());
        }
        let (invite, caller) = (core.invite.clone()?, core.caller.as_mut()?);
        caller.emergency = self.is_emergency;
        let mut attempt = Try::new(1, attempt.clone(), now, now.mono);
        attempt.hops = GrantedHops::unchecked(vec![hop(&attempt)]);
        write_invite::prepare(&mut core, &env, &mut attempt);
        let forwards = env.settings.max_forwards.saturating_sub(1);
        let content = Content { forwards, content_type: "", body: b"" };
        let _ = write_invite::forward(&mut core, &env, &invite, &mut attempt, &content);
        let mut preview = Preview::default();
        for effect in core.out {
            if let Effect::Send { bytes, .. } = effect {
                let text = String::from_utf8_lossy(&bytes);
                let lines = text.lines().take_while(|line| !line.starts_with("Content-Length:"));
                // A real signature would let a token with read access place a call with any caller ID.
                let masked = |line| if str::starts_with(line, "Identity:") { "Identity: (not shown)" } else { line };
                preview.invite = lines.map(masked).map(str::to_owned).collect();
            } else if let Effect::Note(note @ Note::Rule { .. }) = effect {
                preview.notes.push(note);
            }
        }
        Some(preview)
    }

    fn invite(&self) -> Option<Message> {
        let uri = |user: &str| format!("sip:{}@{SOMEWHERE}", escaped(user));
        let caller = uri(if self.caller.is_empty() { "unknown" } else { self.caller });
        let mut builder = Builder::request(Method::Invite, &uri(self.called))
            .header(Name::Via, format_args!("SIP/2.0/UDP {SOMEWHERE};branch=z9hG4bK1"))
            .header(Name::From, format_args!("<{caller}>;tag=1"))
            .header(Name::To, format_args!("<{}>", uri(self.called)))
            .header(Name::CallId, "preview")
            .header(Name::CSeq, "1 INVITE")
            .header(Name::Contact, format_args!("<{caller}>"));
        self.headers.iter().for_each(|(name, value)| builder.add_as(name, value));
        Message::parse(builder.finish()).ok().filter(|invite| invite.check().is_ok())
    }
}

/// The first gateway, or a stand-in for a registered contact. Names are not resolved.
fn hop(attempt: &Try) -> Hop {
    let egress = attempt.plan.target.trunk().and_then(|trunk| trunk.egress.as_ref());
    let gateway = egress.and_then(|egress| egress.gateways.iter().min_by_key(|gateway| gateway.priority));
    let transport = match gateway.map(|gateway| gateway.transport).unwrap_or_default() {
        schema::Transport::Udp => Transport::Udp,
        schema::Transport::Tcp => Transport::Tcp,
        schema::Transport::Tls => Transport::Tls,
    };
    let proxy = egress.and_then(|egress| egress.proxy.as_deref()).filter(|_| gateway.is_some());
    let ip = gateway.and_then(|gateway| gateway.host_port().0.parse().ok()).unwrap_or(SOMEWHERE);
    Hop {
        gateway: gateway.map(|gateway| gateway.address.clone()),
        host: gateway.map_or_else(|| "contact.invalid".into(), |gateway| gateway.address.clone()),
        uri: None,
        route: proxy.map(|proxy| Hop::route_through(proxy, transport)),
        transport,
        remote: SocketAddr::new(ip, transport.default_port()),
        flow: None,
        q: 0,
    }
}
