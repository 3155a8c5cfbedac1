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
    pub(crate) fn new(
        context: &NodeContextWithTime<'_>,
        method: &'a str,
        purpose: RequestPurpose,
        body: &'a [u8],
    ) -> Self {
        let max_forwards = context.settings.max_forwards;
        let min_se = context.settings.min_se;
        let content_type = "application/sdp";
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
    pub(crate) fn send_dialog_request(
        &mut self,
        context: &NodeContextWithTime<'_>,
        side: MediaSide,
        request: OutgoingDialogRequest<'_>,
        fill: impl FnOnce(&mut MessageBuilder),
    ) -> Option<u32> {
        let number = self.allocate_transaction_number();
        let path = self.leg_pairs.get(request.path).filter(|path| !path.leg(side).is_internal_media_endpoint())?;
        let flow = path.leg(side).flow;
        let via = self.build_via(context, &flow, number);
        let targets = matches!(request.method, "INVITE" | "UPDATE" | "REFER" | "SUBSCRIBE" | "NOTIFY");
        let contact = targets.then(|| self.build_leg_contact(context, &flow, side));
        let attempt = self.leg_pairs[request.path].attempt;
        let credentials = self.credentials_for(self.leg_pairs[request.path].leg(side));
        let is_away = self.leg_pairs[request.path].leg(side).awaits_reconnection() && !self.has_certificate_name(side);
        let offers = matches!(request.method, "INVITE" | "UPDATE");
        let body = if offers { self.adapt_offer_for_party(side, request.body) } else { Cow::Borrowed(request.body) };
        let dialog = &mut self.leg_pairs[request.path].leg_mut(side).dialog;
        let reserved = dialog.ceiling();
        let mut builder = dialog.request_as(request.method, via, contact.as_deref(), request.max_forwards);
        fill(&mut builder);
        if offers {
            builder.add(Name::Allow, self.allow_header_for(side));
            builder.add(Name::Supported, crate::capabilities::SUPPORTED_HEADER_VALUE);
        }
        // Omitting the session timer would turn it off (RFC 4028 §7.4).
        if let Some(timer) = self.leg_pairs[request.path].leg(side).timer
            && offers
        {
            let refresher = if request.claims_refresh || timer.we_refresh() { "uac" } else { "uas" };
            builder.add(Name::SessionExpires, format_args!("{};refresher={refresher}", timer.seconds()));
            builder.add(Name::MinSe, request.min_se);
        }
        Self::add_product_header(context, &mut builder, Name::UserAgent);
        let bytes = trunk_rules::apply_to_sent_request(self, builder.finish_with(request.content_type, &body));
        let method = Method::of(request.method.as_bytes());
        let bytes =
            sip_i::sent_request(self, self.leg_pairs[request.path].leg(side), method, request.content_type, bytes);
        let timers = &context.settings.timers;
        let mut client = ClientTransaction::new(context, number, method, side, flow, bytes.clone());
        if let RequestPurpose::Bridge { .. } = request.purpose {
            client.shorten_timeout(timers);
        }
        client.purpose = request.purpose;
        client.attempt = attempt;
        client.credentials = credentials;
        self.prepare_flow_recovery(context, request.path, &mut client);
        client.summary = client.summary.within();
        client.transports = self.choose_transports_for_leg(context, self.leg_pairs[request.path].leg(side), &bytes);
        let summary = client.summary;
        let transports = client.transports;
        self.transactions.clients.push(Box::new(client));
        if request.begins_exchange {
            self.advance_negotiation(request.path, side, NegotiationEvent::RequestSent { transaction: number });
        }
        // A node that takes over must use higher CSeq numbers than this one, and acknowledge the 2xx to a re-INVITE.
        let has_reserved_numbers = self.leg_pairs[request.path].leg(side).dialog.ceiling() != reserved;
        let is_own_reinvite = request.begins_exchange
            && matches!(request.purpose, RequestPurpose::Refresh(_) | RequestPurpose::AfterTransfer(_));
        if is_own_reinvite || (has_reserved_numbers && request.purpose != RequestPurpose::FireAndForget) {
            self.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        // Connecting anyway would take seconds and report a misleading handshake failure.
        if !is_away || !self.watch_for_reregistration(context.now.mono, number) {
            self.effects.push_back(transports.build_send_effect(summary, bytes, flow, number));
        }
        Some(number)
    }

    /// Chooses the first transport of a request on a leg.
    fn choose_transports_for_leg(
        &self,
        context: &NodeContextWithTime<'_>,
        leg: &Leg,
        request: &[u8],
    ) -> RequestTransportHistory {
        let trunk = self.trunk_of(leg).filter(|trunk| !leg.is_behind_nat && !trunk.registers());
        RequestTransportHistory::new(context, trunk.map(|trunk| &**trunk), &leg.flow, request, false)
    }

    /// Creates the leg that a response to the INVITE of transaction `client` establishes.
    pub(crate) fn create_called_leg(
        &mut self,
        context: &NodeContextWithTime<'_>,
        client: u32,
        response: &Message,
    ) -> Option<Leg> {
        let client = self.transactions.client_by_id(client)?;
        let dialog = Dialog::uac_of(client.request.as_ref()?, response)?;
        Some(Leg::new(dialog, client.to, client.is_to_registered_contact, response, context.locals))
    }

    /// Sends a request without a body on a leg that is no longer part of the call, and returns its transaction.
    pub(crate) fn send_request_on_detached_leg(
        &mut self,
        context: &NodeContextWithTime<'_>,
        (side, mut leg): (MediaSide, Leg),
        (method, purpose): (Method, RequestPurpose),
        credentials: Option<Box<OutgoingDigestState>>,
    ) -> u32 {
        let number = self.allocate_transaction_number();
        let flow = leg.flow;
        // RFC 3311 §5.1 requires a Contact.
        let contact =
            (method == Method::Update).then(|| self.build_contact(context, &flow, leg.dialog.is_secure(), None));
        let mut builder = leg.dialog.request(
            method,
            self.build_via(context, &flow, number),
            contact.as_deref(),
            context.settings.max_forwards,
        );
        Self::add_product_header(context, &mut builder, Name::UserAgent);
        let bytes = trunk_rules::apply_to_sent_request(self, builder.finish());
        let bytes = sip_i::sent_request(self, &leg, method, "", bytes);
        let mut client = ClientTransaction::new(context, number, method, side, flow, bytes.clone());
        client.purpose = purpose;
        client.credentials = credentials;
        client.summary = client.summary.within();
        self.start_client_transaction(client, bytes);
        number
    }
}
