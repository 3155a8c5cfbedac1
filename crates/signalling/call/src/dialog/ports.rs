//! Allocates relay ports for a mid-call offer before it is forwarded, including for added streams (RFC 3264 §8.1).

use crate::core::Core;
use crate::core::event::{Event, Incoming};
use crate::effect::{MediaSide, Port};
use crate::media::{Ports, place};
use bytes::Bytes;
use sip::Method;
use std::net::IpAddr;

impl Core {
    /// Ensures that the call has the relay ports for the SDP offer in `event`, if it has one. Returns the event if it
    /// can be handled now. Otherwise requests the ports, defers the event and returns `None`.
    pub(crate) fn make_room(&mut self, event: Event) -> Option<Event> {
        let hosts = self.media.hosts().filter(|_| !self.resources.is_anchoring());
        let Some(mut peers) = hosts else { return Some(event) };
        let offer = self.offer_of(&event).and_then(|(side, body)| Some((side, self.media.read(body).ok()?)));
        // An unparsable offer is rejected later, when it would be forwarded.
        let Some((side, offer)) = offer else { return Some(event) };
        let heard = self.host_of(side).unwrap_or(peers[side.index()]);
        peers[side.index()] = place(heard, Some(&offer));
        let ports = self.media.wanted(offer.media_count(), peers);
        if ports.iter().flatten().all(Port::fits) {
            return Some(event);
        }
        self.resources.anchor(&mut self.out, ports);
        self.delayed = Some(Box::new(event));
        None
    }

    /// Handles the result of a relay port request. Returns the event that was deferred for these ports, whether or not
    /// they were granted, or `Event::Anchored` if none was deferred.
    pub(crate) fn room_made(&mut self, ports: Option<Ports>) -> Option<Event> {
        let Some(event) = self.delayed.take() else { return Some(Event::Anchored(ports)) };
        if let Some(ports) = ports {
            self.media.anchor(ports);
        }
        Some(*event)
    }

    /// The IP address of a party's SIP signalling, if the party on that side is unambiguous.
    pub(crate) fn host_of(&self, side: MediaSide) -> Option<IpAddr> {
        let early = self.transfer.as_ref().and_then(|transfer| transfer.early.as_ref());
        let heard = early.and_then(|sdp| self.paths.iter().find(|path| path.early.as_ref() == Some(sdp)));
        let flow = match (&*self.paths, side) {
            _ if let Some(path) = heard => Some(path.leg(side).flow),
            ([path, others @ ..], _) if others.is_empty() || self.invite.is_none() => Some(path.leg(side).flow),
            (_, MediaSide::A) => self.caller.as_ref().map(|caller| caller.flow),
            (_, MediaSide::B) => None,
        };
        flow.filter(|flow| !flow.is_between_calls()).map(|flow| flow.remote.ip())
    }

    /// The SDP offer in an event, and the side that made it.
    fn offer_of(&mut self, event: &Event) -> Option<(MediaSide, Bytes)> {
        if let Event::Request(Incoming { side, message, .. }) = event {
            let may_offer = matches!(message.method(), Method::Invite | Method::Update | Method::Prack);
            // SDP that arrives while an offer is open either answers it or is rejected, except in a pickup.
            let is_free = self.media.open_offer().is_none() || message.to_tag().is_none();
            return Some((*side, message.sdp().filter(|_| may_offer && is_free)?));
        }
        // The response to a request without a body may carry an offer.
        let Event::Response { about, message } = event else { return None };
        let client = self.tx.client(about.client)?;
        let is_late = message.code()? < 300 && client.request.as_ref()?.bytes().ends_with(b"\r\n\r\n");
        Some((client.side, is_late.then(|| message.sdp())??))
    }

    /// Frees ports allocated for a leg that was never established, if the call's media bypasses the relay.
    pub(crate) fn free_spare_ports(&mut self) {
        if self.resources.is_anchored() && self.media.bypasses() {
            self.resources.free_media(&mut self.out);
        }
    }
}
