//! Builds and sends requests within a dialog.

use crate::context::NodeContextWithTime;
use crate::core::credentials::OutgoingDigestState;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::leg::Leg;
use crate::core::negotiation::NegotiationEvent;
use crate::core::sip_i;
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::core::{CommonState, trunk_rules};
use crate::effect::{CheckpointKind, Effect, MediaSide};
use sip::dialog::Dialog;
use sip::{Message, MessageBuilder, Method, Name};
use std::borrow::Cow;

/// An outgoing in-dialog request.
pub(crate) struct OutgoingDialogRequest<'a> {
    pub(crate) path: usize,
    pub(crate) method: &'a str,
    pub(crate) purpose: RequestPurpose,
    pub(crate) max_forwards: u8,
    pub(crate) content_type: &'a str,
    pub(crate) body: &'a [u8],
    /// The Min-SE of an INVITE or UPDATE, in seconds.
    pub(crate) min_se: u32,
    /// We become the session's refresher, if we are not yet.
    pub(crate) claims_refresh: bool,
    /// The request is an INVITE, or has an offer.
    pub(crate) begins_exchange: bool,
}

impl<'a> OutgoingDialogRequest<'a> {
    /// A request of our own in the call's first pair of legs. `body` is SDP or empty.
    pub(crate) fn new(env: &NodeContextWithTime<'_>, method: &'a str, purpose: RequestPurpose, body: &'a [u8]) -> Self {
        let (max_forwards, min_se, content_type) = (env.settings.max_forwards, env.settings.min_se, "application/sdp");
        let begins_exchange = method == "INVITE";
        Self {
            path: 0,
            method,
            purpose,
            max_forwards,
            content_type,
            body,
            min_se,
            claims_refresh: false,
            begins_exchange,
        }
    }
}

impl CommonState {
    /// Builds and sends an in-dialog request on the leg of `side`, and returns its client transaction's ID. `fill` adds
    /// extra headers; the body may be empty.
    pub(crate) fn request(
        &mut self,
        env: &NodeContextWithTime<'_>,
        side: MediaSide,
        request: OutgoingDialogRequest<'_>,
        fill: impl FnOnce(&mut MessageBuilder),
    ) -> Option<u32> {
        let number = self.number();
        let path = self.paths.get(request.path).filter(|path| !path.leg(side).is_local())?;
        let flow = path.leg(side).flow;
        let via = self.via(env, &flow, number);
        let targets = matches!(request.method, "INVITE" | "UPDATE" | "REFER" | "SUBSCRIBE" | "NOTIFY");
        let contact = targets.then(|| self.contact(env, &flow, side));
        let attempt = self.paths[request.path].attempt;
        let credentials = self.credentials_for(self.paths[request.path].leg(side));
        let is_away = self.paths[request.path].leg(side).is_away() && !self.is_certified(side);
        let offers = matches!(request.method, "INVITE" | "UPDATE");
        let body = if offers { self.offer_to(side, request.body) } else { Cow::Borrowed(request.body) };
        let dialog = &mut self.paths[request.path].leg_mut(side).dialog;
        let reserved = dialog.ceiling();
        let mut builder = dialog.request_as(request.method, via, contact.as_deref(), request.max_forwards);
        fill(&mut builder);
        if offers {
            builder.add(Name::Allow, self.allow(side));
            builder.add(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE);
        }
        // Omitting the session timer would turn it off (RFC 4028 §7.4).
        if let Some(timer) = self.paths[request.path].leg(side).timer.filter(|_| offers) {
            let refresher = if request.claims_refresh || timer.we_refresh() { "uac" } else { "uas" };
            builder.add(Name::SessionExpires, format_args!("{};refresher={refresher}", timer.seconds()));
            builder.add(Name::MinSe, request.min_se);
        }
        Self::sign(env, &mut builder, Name::UserAgent);
        let bytes = trunk_rules::sent(self, builder.finish_with(request.content_type, &body));
        let method = Method::of(request.method.as_bytes());
        let bytes = sip_i::sent_request(self, self.paths[request.path].leg(side), method, request.content_type, bytes);
        let timers = &env.settings.timers;
        let mut client = ClientTransaction::new(env, number, method, side, flow, bytes.clone());
        if let RequestPurpose::Bridge { .. } = request.purpose {
            client.hurry(timers);
        }
        client.purpose = request.purpose;
        client.attempt = attempt;
        client.credentials = credentials;
        self.prepare_recovery(env, request.path, &mut client);
        client.outline = client.outline.within();
        client.transports = self.transports_on(env, self.paths[request.path].leg(side), &bytes);
        let (outline, transports) = (client.outline, client.transports);
        self.tx.clients.push(Box::new(client));
        if request.begins_exchange {
            self.advance_negotiation(request.path, side, NegotiationEvent::RequestSent { transaction: number });
        }
        // A node that takes over must use higher CSeq numbers than this one, and acknowledge the 2xx to a re-INVITE.
        let has_reserved_numbers = self.paths[request.path].leg(side).dialog.ceiling() != reserved;
        let is_own_reinvite = request.begins_exchange
            && matches!(request.purpose, RequestPurpose::Refresh(_) | RequestPurpose::AfterTransfer(_));
        if is_own_reinvite || (has_reserved_numbers && request.purpose != RequestPurpose::FireAndForget) {
            self.out.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        // Connecting anyway would take seconds and report a misleading handshake failure.
        if !is_away || !self.seek(env.now.mono, number) {
            self.out.push_back(transports.send(outline, bytes, flow, number));
        }
        Some(number)
    }

    /// Chooses the first transport of a request on a leg.
    fn transports_on(&self, env: &NodeContextWithTime<'_>, leg: &Leg, request: &[u8]) -> RequestTransportHistory {
        let trunk = self.trunk_of(leg).filter(|trunk| !leg.pinned && !trunk.registers());
        RequestTransportHistory::new(env, trunk.map(|trunk| &**trunk), &leg.flow, request, false)
    }

    /// Creates the leg that a response to the INVITE of transaction `client` establishes.
    pub(crate) fn called_leg(&mut self, env: &NodeContextWithTime<'_>, client: u32, response: &Message) -> Option<Leg> {
        let client = self.tx.client(client)?;
        let dialog = Dialog::uac_of(client.request.as_ref()?, response)?;
        Some(Leg::new(dialog, client.to, client.roams, response, env.locals))
    }

    /// Sends a request without a body on a leg that is no longer part of the call, and returns its transaction.
    pub(crate) fn request_detached(
        &mut self,
        env: &NodeContextWithTime<'_>,
        (side, mut leg): (MediaSide, Leg),
        (method, purpose): (Method, RequestPurpose),
        credentials: Option<Box<OutgoingDigestState>>,
    ) -> u32 {
        let (number, flow) = (self.number(), leg.flow);
        // RFC 3311 §5.1 requires a Contact.
        let contact = (method == Method::Update).then(|| self.contact_as(env, &flow, leg.dialog.is_secure(), None));
        let mut builder =
            leg.dialog.request(method, self.via(env, &flow, number), contact.as_deref(), env.settings.max_forwards);
        Self::sign(env, &mut builder, Name::UserAgent);
        let bytes = trunk_rules::sent(self, builder.finish());
        let bytes = sip_i::sent_request(self, &leg, method, "", bytes);
        let mut client = ClientTransaction::new(env, number, method, side, flow, bytes.clone());
        (client.purpose, client.credentials, client.outline) = (purpose, credentials, client.outline.within());
        self.begin(client, bytes);
        number
    }
}
