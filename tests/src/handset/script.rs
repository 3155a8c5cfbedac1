//! How a handset answers calls and negotiates its audio.

use std::time::Duration;

use sip_agent::{DialogId, DialogState, Endpoint, Flow, Message, Script};

use super::stream::Stream;
use crate::agent::CALLER;

/// A handset's current call and its audio.
pub(super) struct HandsetScript {
    pub(super) call: Option<DialogId>,
    /// The requests that it has received in all calls.
    pub(super) requests: Vec<Message>,
    pub(super) stream: Stream,
    /// The INVITE of the current call, until it is answered.
    invite: Option<Message>,
}

impl HandsetScript {
    pub(super) const fn new(stream: Stream) -> Self {
        Self { call: None, requests: Vec::new(), stream, invite: None }
    }

    pub(super) fn state(&self, endpoint: &Endpoint) -> Option<DialogState> {
        self.call.map(|id| endpoint[id].state)
    }

    pub(super) fn dial(&mut self, endpoint: &mut Endpoint, node: Flow, number: &str, headers: &str) {
        self.reset(endpoint);
        let from = format!("sip:{CALLER}@{}", self.stream.address().ip());
        let id = *self.call.insert(endpoint.open(&from, &format!("sip:{number}@{}", node.remote), node));
        endpoint.request(id, "INVITE", headers, &self.stream.describe(None));
    }

    /// Answers the call that rings; `false` if there is none.
    pub(super) fn answer(&mut self, endpoint: &mut Endpoint) -> bool {
        let ringing = self.call.filter(|id| endpoint[*id].state == DialogState::Early);
        let Some((id, invite)) = ringing.zip(self.invite.take()) else { return false };
        self.on_offer(endpoint, id, &invite);
        true
    }

    /// Abandons the current call.
    fn reset(&mut self, endpoint: &mut Endpoint) {
        if let Some(id) = self.call.take() {
            endpoint[id].state = DialogState::Ended;
        }
        self.invite = None;
        self.stream = Stream::new(self.stream.address().ip(), self.stream.options);
    }
}

impl Script for HandsetScript {
    const TICK_INTERVAL: Duration = Duration::from_millis(4);

    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, invite: &Message) {
        if !self.stream.supports(invite.body()) {
            return endpoint.respond(id, 488, "");
        }
        self.reset(endpoint);
        (self.call, self.invite) = (Some(id), Some(invite.clone()));
        match self.stream.options.responds {
            200 => self.on_offer(endpoint, id, invite),
            code => endpoint.respond(id, code, ""),
        }
    }

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        if !self.stream.supports(request.body()) {
            return endpoint.respond(id, 488, "");
        }
        self.stream.accept(request.body());
        let offer = Some(request.body()).filter(|body| body.contains("m=audio "));
        let sdp = (offer.is_some() || request.method == "INVITE").then(|| self.stream.describe(offer));
        endpoint.respond(id, 200, &sdp.unwrap_or_default());
    }

    fn on_message(&mut self, _: &mut Endpoint, id: Option<DialogId>, message: &Message) {
        if message.code.is_none() && message.method != "ACK" {
            self.requests.push(message.clone());
        } else if id == self.call {
            self.stream.accept(message.body());
        }
    }

    fn on_tick(&mut self, endpoint: &mut Endpoint) {
        self.stream.poll(self.state(endpoint) == Some(DialogState::Confirmed));
    }
}
