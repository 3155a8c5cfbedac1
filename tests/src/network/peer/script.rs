//! How a peer places, answers and observes calls.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use sip_agent::{DialogId, DialogState, Endpoint, Flow, Message, Script};

use super::media::Media;
use super::registration::Registration;
use super::{Call, CallState, DOMAIN};
use crate::tables::PORT;

struct Leg {
    call: Call,
    media: Media,
    /// When to answer a call that rings here.
    answer_at: Option<Instant>,
}

pub(super) struct PeerScript {
    pub(super) registration: Option<Registration>,
    name: String,
    legs: BTreeMap<DialogId, Leg>,
}

impl PeerScript {
    pub(super) fn new(name: &str, registration: Option<Registration>) -> Self {
        Self { registration, name: name.to_owned(), legs: BTreeMap::new() }
    }

    pub(super) fn labelled(&self, label: &str) -> impl Iterator<Item = &Call> {
        self.legs.values().map(|leg| &leg.call).filter(move |call| call.label == label)
    }

    /// The legs with this label, each as a Replaces or Join header to the switch names it.
    pub(super) fn dialogs(&self, endpoint: &Endpoint, label: &str) -> Vec<(DialogId, String)> {
        let named = |(&id, leg): (&DialogId, &Leg)| {
            let remote = endpoint[id].remote_tag.as_ref().filter(|_| leg.call.label == label)?;
            Some((id, format!("{};to-tag={remote};from-tag={}", leg.call.call_id, id.tag())))
        };
        self.legs.iter().filter_map(named).collect()
    }

    pub(super) fn dial(&mut self, endpoint: &mut Endpoint, label: &str, number: &str, server: Ipv4Addr, header: &str) {
        let flow = endpoint.outbound.unwrap_or(Flow::udp((server, PORT).into()));
        let id = endpoint.open(&format!("sip:{}@{DOMAIN}", self.name), &format!("sip:{number}@{}", flow.remote), flow);
        let sdp = self.add(endpoint, id, label, None).media.sdp();
        endpoint.request(id, "INVITE", &format!("X-Label: {label}\r\n{header}\r\n"), &sdp);
    }

    pub(super) fn hang_up(&mut self, endpoint: &mut Endpoint, label: &str) {
        for (id, leg) in self.legs.iter_mut().filter(|(_, leg)| leg.call.label == label) {
            leg.hang_up(endpoint, *id);
        }
    }

    fn add(&mut self, endpoint: &mut Endpoint, id: DialogId, label: &str, answer_at: Option<Instant>) -> &mut Leg {
        endpoint[id].credentials = Some((self.name.clone(), self.name.clone()));
        let media = Media::bind(endpoint.sockets.address().ip(), label, answer_at.is_none());
        let (label, call_id) = (label.to_owned(), endpoint[id].call_id.clone());
        let call = Call { label, call_id, state: CallState::Ringing, answered: None, audio: Vec::new() };
        self.legs.entry(id).or_insert(Leg { call, media, answer_at })
    }
}

impl Leg {
    fn hang_up(&mut self, endpoint: &mut Endpoint, id: DialogId) {
        if endpoint[id].state == DialogState::Confirmed {
            (endpoint[id].state, self.call.state) = (DialogState::Ended, CallState::HungUp);
            endpoint.request(id, "BYE", "", "");
        }
    }
}

impl Script for PeerScript {
    const TICK_INTERVAL: Duration = Duration::from_millis(20);

    fn on_call(&mut self, endpoint: &mut Endpoint, id: DialogId, invite: &Message) {
        let ring = Duration::from_millis(invite.header("X-Ring-Ms").parse().unwrap_or(0));
        self.add(endpoint, id, invite.header("X-Label"), Some(invite.arrived + ring)).media.follow(invite.body());
        endpoint.respond(id, 180, "");
    }

    fn on_offer(&mut self, endpoint: &mut Endpoint, id: DialogId, request: &Message) {
        let Some(Leg { media, .. }) = self.legs.get_mut(&id) else { return };
        media.follow(request.body());
        let sdp = if request.body().contains("m=audio") { media.sdp() } else { String::new() };
        endpoint.respond(id, 200, &sdp);
    }

    fn on_message(&mut self, _: &mut Endpoint, id: Option<DialogId>, message: &Message) {
        if let (Some(leg), Some(200), "INVITE") =
            (id.and_then(|id| self.legs.get_mut(&id)), message.code, &*message.method)
        {
            leg.media.follow(message.body());
            leg.call.answered.get_or_insert(message.arrived);
        }
    }

    fn on_timeout(&mut self, endpoint: &mut Endpoint, id: DialogId) {
        match self.legs.get_mut(&id) {
            Some(_) if endpoint[id].state == DialogState::Early => endpoint[id].state = DialogState::Failed(408),
            // A 200 that is never acknowledged ends the call (RFC 3261 §13.3.1.4).
            Some(leg) => leg.hang_up(endpoint, id),
            None => {}
        }
    }

    fn on_tick(&mut self, endpoint: &mut Endpoint) {
        let now = Instant::now();
        for (&id, Leg { call, media, answer_at }) in &mut self.legs {
            if endpoint[id].state == DialogState::Early && answer_at.is_some_and(|due| due <= now) {
                endpoint.respond(id, 200, &media.sdp());
                call.answered = Some(now);
            }
            call.state = match endpoint[id].state {
                DialogState::Early => CallState::Ringing,
                DialogState::Confirmed => CallState::Up,
                DialogState::Failed(code) => CallState::Failed(code),
                DialogState::Ended if call.state == CallState::HungUp => CallState::HungUp,
                DialogState::Ended => CallState::ByeReceived,
            };
            call.audio.extend((call.state == CallState::Up && media.poll(now)).then_some(now));
        }
        if let Some(registration) = &mut self.registration {
            registration.poll(endpoint);
        }
    }
}
