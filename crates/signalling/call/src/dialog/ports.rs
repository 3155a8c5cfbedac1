//! Allocates relay ports for a mid-call offer before it is forwarded, including for added streams (RFC 3264 §8.1), and
//! moves a party whose ports are in the wrong network.

use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::event::{IncomingRequest, StateMachineEvent};
use crate::core::negotiation::Admission;
use crate::core::pending::{RelayReachabilityCheck, TransferReinvite};
use crate::effect::{MediaSide, RelayPortRequest};
use crate::media::{RelayStreamAddresses, party_media_address};
use bytes::Bytes;
use sip::Method;
use std::net::IpAddr;

impl CommonState {
    /// Ensures that the call has the relay ports for the SDP offer in `event`, if it has one. Returns the event if it
    /// can be handled now. Otherwise requests the ports, defers the event and returns `None`.
    pub(crate) fn allocate_ports_for_offer(
        &mut self,
        context: &NodeContextWithTime<'_>,
        event: StateMachineEvent,
    ) -> Option<StateMachineEvent> {
        let hosts = if self.resources.awaits_relay_ports() { None } else { self.media.local_media_addresses() };
        let Some(mut peers) = hosts else { return Some(event) };
        let offer = self
            .find_sdp_offer(&event)
            .and_then(|(side, body)| Some((side, self.media.parse_and_cache_sdp(body).ok()?)));
        // An unparsable offer is rejected later, when it would be forwarded.
        let Some((side, offer)) = offer else { return Some(event) };
        let heard = self.signalling_address_of(side).unwrap_or(peers[side.index()]);
        peers[side.index()] = context.locals.peer_ip_for_media_routing(heard, party_media_address(heard, Some(&offer)));
        let ports = self.media.needed_ports(offer.media_count(), peers);
        if context.locals.routes.is_none() && ports.iter().flatten().all(RelayPortRequest::can_keep_advertised_address)
        {
            return Some(event);
        }
        self.resources.request_relay_ports(&mut self.effects, ports);
        self.deferred.delayed = Some(Box::new(event));
        None
    }

    /// Handles the result of a relay port request. Returns the event that was deferred for these ports, whether or not
    /// they were granted, or `StateMachineEvent::Anchored` if none was deferred.
    pub(crate) fn on_ports_allocated(
        &mut self,
        context: &NodeContextWithTime<'_>,
        ports: Option<RelayStreamAddresses>,
    ) -> Option<StateMachineEvent> {
        if let Some(RelayReachabilityCheck { side, checks_both, .. }) =
            self.change.port_check.take_if(|check| check.is_requested)
        {
            self.change.port_check = checks_both.then_some(RelayReachabilityCheck {
                side: side.other(),
                is_requested: false,
                checks_both: false,
            });
            let moved = ports.filter(|ports| !self.media.bypasses_relay() && *ports != self.media.ports)?;
            self.media.set_relay_ports(moved);
            self.change.reinvite = Some(TransferReinvite::optional_update(side, context.now.mono));
            return Some(StateMachineEvent::Timer);
        }
        let Some(event) = self.deferred.delayed.take() else { return Some(StateMachineEvent::Anchored(ports)) };
        if let Some(ports) = ports {
            self.media.set_relay_ports(ports);
        }
        Some(*event)
    }

    /// Makes a pending [`RelayReachabilityCheck`] of a connected call, unless the session is being changed.
    pub(crate) fn start_relay_reachability_check(&mut self, context: &NodeContextWithTime<'_>) {
        let Some(RelayReachabilityCheck { side, is_requested: false, checks_both }) = self.change.port_check else {
            return;
        };
        let is_changing = self.change.reinvite.is_some()
            || self.change.transfer.is_some()
            || self.media.side_with_open_offer().is_some();
        if is_changing || self.resources.awaits_relay_ports() {
            return;
        }
        self.change.port_check = None;
        let Some(mut peers) = self.media.local_media_addresses() else { return };
        peers[side.index()] = self.peer_address_for_ports(context, side, peers[side.index()]);
        self.resources.request_relay_ports(&mut self.effects, self.media.needed_ports(0, peers));
        self.change.port_check = Some(RelayReachabilityCheck { side, is_requested: true, checks_both });
    }

    /// The address for which to choose the ports of a connected party that now sends its media to `ours`. That address
    /// stands in for the party's if routes do not matter.
    pub(crate) fn peer_address_for_ports(
        &self,
        context: &NodeContextWithTime<'_>,
        side: MediaSide,
        ours: IpAddr,
    ) -> IpAddr {
        let leg = self.leg(side).filter(|leg| !leg.is_internal_media_endpoint() && !leg.flow.is_between_calls());
        if context.locals.routes.is_none() {
            return ours;
        }
        let Some(leg) = leg else { return ours };
        let heard = leg.flow.remote.ip();
        let sdp = if leg.is_behind_nat { None } else { self.media.last_received_description(side) };
        let peer = context.locals.peer_ip_for_media_routing(heard, party_media_address(heard, sdp.as_ref()));
        if peer.is_ipv4() == ours.is_ipv4() { peer } else { ours }
    }

    /// The IP address of a party's SIP signalling, if the party on that side is unambiguous.
    pub(crate) fn signalling_address_of(&self, side: MediaSide) -> Option<IpAddr> {
        let early = self.change.transfer.as_ref().and_then(|transfer| transfer.early_sdp.as_ref());
        let heard = early.and_then(|sdp| self.leg_pairs.iter().find(|path| path.early_sdp.as_ref() == Some(sdp)));
        let flow = match (&*self.leg_pairs, side) {
            _ if let Some(path) = heard => Some(path.leg(side).flow),
            ([path, others @ ..], _) if others.is_empty() || self.setup.invite.is_none() => Some(path.leg(side).flow),
            (_, MediaSide::A) => self.caller.as_ref().map(|caller| caller.flow),
            (_, MediaSide::B) => None,
        };
        flow.filter(|flow| !flow.is_between_calls()).map(|flow| flow.remote.ip())
    }

    /// The SDP offer in an event, and the side that made it.
    fn find_sdp_offer(&mut self, event: &StateMachineEvent) -> Option<(MediaSide, Bytes)> {
        if let StateMachineEvent::Request(IncomingRequest { server, side, path, message }) = event {
            let may_offer = matches!(message.method(), Method::Invite | Method::Update | Method::Prack);
            // SDP that arrives during an exchange on its leg either answers it or is rejected, except in a pickup.
            let is_free = message.to_tag().is_none()
                || self.leg_pairs[*path].leg(*side).negotiation.admit_request(*server) == Admission::Accept;
            if !may_offer || !is_free {
                return None;
            }
            return Some((*side, message.sdp()?));
        }
        // The response to a request without a body may carry an offer.
        let StateMachineEvent::Response { about, message } = event else { return None };
        let client = self.transactions.client_by_id(about.client)?;
        let is_late = message.code()? < 300 && client.request.as_ref()?.bytes().ends_with(b"\r\n\r\n");
        Some((client.side, is_late.then(|| message.sdp())??))
    }

    /// Frees ports allocated for a leg that was never established, if the call's media bypasses the relay.
    pub(crate) fn free_spare_ports(&mut self) {
        if self.resources.has_relay_ports() && self.media.bypasses_relay() {
            self.resources.release_relay_ports(&mut self.effects);
        }
    }
}
