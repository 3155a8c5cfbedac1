//! Text messages between SIP users (RFC 3428), which produce neither a call nor a CDR. A message is forked to all of
//! the recipient's phones, and the first 2xx is returned to the sender. Messages are not stored for offline phones.

use crate::capabilities;
use crate::context::Env;
use crate::core::Core;
use crate::core::attempt::{Route, Try, failure_of};
use crate::core::caller::Caller;
use crate::core::event::Event;
use crate::core::large::Transports;
use crate::core::transactions::{Client, Purpose};
use crate::dialog::local;
use crate::effect::MediaSide;
use crate::identity::source::Source;
use crate::input::Hop;
use crate::message::topology_hiding::TopologyHiding;
use crate::setup::gate;
use crate::setup::write_invite::{Addressing, flow_to, request_uri, write_from, write_numbers, write_to};
use crate::state::{Clearing, State};
use primitives::clock::Instant;
use routing::Target;
use sip::{Flow, Message, Method, Name};
use std::sync::Arc;

/// A MESSAGE being forwarded.
#[derive(Clone, Debug)]
pub(crate) struct PagerMessage {
    message: Arc<Message>,
    sender: Box<Caller>,
    attempt: Try,
    /// The first failure status received.
    refused: Option<u16>,
    /// The deadline for our response, because the sender gives up after half a minute.
    pub(super) until: Instant,
}

impl PagerMessage {
    /// Handles a MESSAGE from an authenticated sender.
    pub(super) fn begin(core: &mut Core, env: &Env<'_>, source: Source, message: &Arc<Message>, flow: &Flow) -> State {
        let server = core.serve(env, MediaSide::A, flow, message);
        let tag = core.tag(MediaSide::A);
        let sender = Box::new(Caller::of_invite(env, source, server, message, flow, tag));
        if local::refuse_unknown(core, env, server, message, &capabilities::TRANSPARENT_OPTIONS) {
            return Clearing::silent(core, env);
        }
        if message.max_forwards() == Some(0) {
            return answer(core, env, &sender, 483);
        }
        let plan = match gate::plan(env, &sender, core.rng.next()) {
            Ok(plan) => plan,
            Err(refusal) => return answer(core, env, &sender, refusal.sip_code()),
        };
        // Messages go to SIP users and registered PBXs, not to carriers.
        let attempts = plan.attempts.into_iter().filter(|attempt| !matches!(attempt.target, Target::Trunk(_)));
        core.route = Some(Box::new(Route::new(attempts, env.now.mono)));
        let Some(mut attempt) = core.begin_attempt(env) else { return answer(core, env, &sender, 404) };
        core.reserve(env, &attempt);
        write_numbers(env, &sender, &mut attempt);
        attempt.tag = core.tag(MediaSide::B);
        let until = env.now.mono + env.settings.max_wait;
        State::PagerMessage(Box::new(Self { message: message.clone(), sender, attempt, refused: None, until }))
    }

    pub(super) fn on_event(mut self: Box<Self>, core: &mut Core, env: &Env<'_>, event: Event) -> State {
        if let Event::EgressAcquired { result, .. } = &event {
            self.refused = result.as_ref().err().map(|refused| failure_of(*refused).0.reject().code);
            for hop in result.iter().flat_map(|hops| hops.iter()) {
                self.send(core, env, hop);
            }
        } else if let Event::Response { message, .. } = &event {
            match message.code() {
                Some(code @ 200..300) => return answer(core, env, &self.sender, code),
                code => self.refused = self.refused.or(code.filter(|code| *code >= 300)),
            }
        } else if let Event::Hangup { .. } = event {
            return answer(core, env, &self.sender, 503);
        }
        let waits = core.resources.is_waiting() || core.tx.clients.iter().any(|client| client.is_needed());
        if waits && env.now.mono < self.until {
            return State::PagerMessage(self);
        }
        core.resources.forget_acquiring(self.attempt.number);
        answer(core, env, &self.sender, self.refused.unwrap_or(480))
    }

    fn send(&self, core: &mut Core, env: &Env<'_>, hop: &Hop) -> Option<()> {
        let (callee, number) = (self.attempt.callee(), core.number());
        let flow = flow_to(env, callee.origin().trunk(), hop)?;
        let to = Addressing::new(env, &self.sender, &self.attempt, &flow);
        let uri = request_uri(hop, &self.attempt.called_out, "", &to.notation);
        let forwards = self.message.max_forwards().unwrap_or(env.settings.max_forwards).saturating_sub(1);
        let mut builder = hop.request(Method::Message, &uri, core.via(env, &flow, number), forwards);
        write_from(&mut builder, &to, self.message.from().map_or("", |from| from.display), "");
        write_to(&mut builder, &self.attempt, &to.host, hop);
        builder.add(Name::CallId, format_args!("{:016x}{number:x}", core.rng.next()));
        builder.add_cseq(1, Method::Message.token());
        TopologyHiding::of_setup(env, &self.sender, &self.message, &to.host, &callee).copy(&mut builder, &self.message);
        Core::sign(env, &mut builder, Name::UserAgent);
        let kind = self.message.get(Name::ContentType).unwrap_or("text/plain");
        let bytes = builder.finish_with(kind, &self.message.body());
        let mut client = Client::new(env, number, Method::Message, MediaSide::B, flow, bytes.clone());
        let trunk = callee.origin().trunk().filter(|_| hop.flow.is_none());
        client.transports = Transports::new(env, trunk, &flow, &bytes, false);
        client.purpose = Purpose::Setup;
        core.begin(client, bytes);
        Some(())
    }
}

/// Sends the final response to the sender of the MESSAGE. After that, only retransmissions are answered.
fn answer(core: &mut Core, env: &Env<'_>, sender: &Caller, code: u16) -> State {
    core.refuse_with(env, sender.server, code, |reply| Core::sign(env, reply, Name::Server));
    Clearing::silent(core, env)
}
