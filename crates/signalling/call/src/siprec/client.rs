//! Our requests to the recorder, and their responses.

use super::SIPREC_OPTIONS_INTERVAL;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::credentials::OutgoingDigestState;
use crate::core::event::NoResponseCause;
use crate::core::large_requests::RequestTransportHistory;
use crate::core::siprec::{SdpOrigin, SiprecSession, SiprecWait};
use crate::core::transactions::{ClientTransaction, RequestPurpose};
use crate::dialog::{abandoned_invite, ack};
use crate::effect::siprec::{SiprecFailure, SiprecRequest};
use crate::effect::{CheckpointKind, Effect, GatewayOutcome, MediaSide};
use crate::message::topology_hiding::own_host_name;
use crate::setup::write_invite::flow_to;
use bytes::Bytes;
use schema::Egress;
use sip::{Flow, Message, MessageBuilder, Method, Name, recording, status};
use std::time::Duration;

/// The methods that a recorder may send.
pub(super) const SIPREC_ALLOWED_METHODS: &str = "INVITE, ACK, CANCEL, BYE, OPTIONS, UPDATE";
/// The wait before a re-INVITE is repeated after 491: the least for the owner of the Call-ID (RFC 3261 §14.1).
const SIPREC_GLARE_RETRY_DELAY: Duration = Duration::from_millis(2_100);

impl SiprecSession {
    /// Our Contact, with the feature tag of a recording client (RFC 7866 §6.1.1).
    pub(super) fn build_contact(&self, core: &CommonState, context: &NodeContextWithTime<'_>, flow: &Flow) -> String {
        core.build_contact(context, flow, false, Some(&self.trunk)) + ";+sip.src"
    }

    /// Sends the current SDP and metadata, in the dialog or to the next hop.
    pub(super) fn send_invite(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), SiprecFailure> {
        let number = core.allocate_transaction_number();
        let (mut invite, flow) = match self.begin_dialog_request(core, context, Method::Invite, number) {
            Some(request) => request,
            None => self.begin_initial_invite(core, context, number).ok_or(SiprecFailure::Unreachable)?,
        };
        invite.add(Name::Contact, self.build_contact(core, context, &flow));
        invite.add(Name::Require, "siprec");
        invite.add(Name::Allow, SIPREC_ALLOWED_METHODS);
        let sdp = self.streams.as_ref().ok_or(SiprecFailure::Media)?.write_offer(&mut self.origin, self.is_paused);
        let body = recording::body(&sdp, &self.participants.build_metadata(core.id));
        let bytes = invite.finish_with(recording::SIPREC_BODY_CONTENT_TYPE, body.as_bytes());
        self.is_outdated = false;
        self.start_transaction(core, context, (Method::Invite, number), flow, bytes);
        Ok(())
    }

    /// Checks that the recorder still has the session.
    pub(super) fn send_probe(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
    ) -> Result<(), SiprecFailure> {
        let number = core.allocate_transaction_number();
        let (options, flow) =
            self.begin_dialog_request(core, context, Method::Options, number).ok_or(SiprecFailure::Unreachable)?;
        self.start_transaction(core, context, (Method::Options, number), flow, options.finish());
        Ok(())
    }

    /// Ends the pending request, the dialog and the streams.
    pub(super) fn hang_up(&mut self, core: &mut CommonState, context: &NodeContextWithTime<'_>) {
        if let SiprecWait::Response(client) = self.awaited
            && let Some(pending) =
                core.transactions.client_by_id(client).filter(|client| client.awaits_final_response())
        {
            if pending.method == Method::Invite {
                abandoned_invite::abandon_invite(core, context, client, None);
            } else {
                pending.end_after_transport_failure();
            }
        }
        let number = core.allocate_transaction_number();
        if let Some((bye, flow)) = self.begin_dialog_request(core, context, Method::Bye, number) {
            self.start_transaction(core, context, (Method::Bye, number), flow, bye.finish());
        }
        self.leg = None;
        self.answer = None;
        if self.streams.take().is_some() {
            self.send_relay_request(core, SiprecRequest::Close);
        }
    }

    /// Begins the INVITE that creates a dialog with the next hop.
    fn begin_initial_invite(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        number: u32,
    ) -> Option<(MessageBuilder, Flow)> {
        let hop = self.hops.front()?;
        let flow = flow_to(context, Some(&self.trunk), hop)?;
        let uri = format!("sip:srs@{}", hop.host);
        let tag = core.generate_tag(MediaSide::B);
        let mut invite = hop.begin_request(
            Method::Invite,
            &uri,
            core.build_via(context, &flow, number),
            context.settings.max_forwards,
        );
        invite
            .add(Name::From, format_args!("<sip:src@{}>;tag={tag}", own_host_name(context, &flow, Some(&self.trunk))));
        invite.add(Name::To, format_args!("<{uri}>"));
        invite.add(Name::CallId, format_args!("{:016x}{:016x}", core.rng.next_u64(), core.rng.next_u64()));
        invite.add_cseq(1, Method::Invite.token());
        CommonState::add_product_header(context, &mut invite, Name::UserAgent);
        self.origin = SdpOrigin { id: core.rng.next_u64() as u32, version: 0 };
        Some((invite, flow))
    }

    /// Begins a request in the dialog, if there is one.
    fn begin_dialog_request(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        method: Method,
        number: u32,
    ) -> Option<(MessageBuilder, Flow)> {
        let leg = self.leg.as_mut()?;
        let reserved = leg.dialog.ceiling();
        let mut request =
            leg.dialog.request(method, core.build_via(context, &leg.flow, number), None, context.settings.max_forwards);
        CommonState::add_product_header(context, &mut request, Name::UserAgent);
        // A node that takes over must use higher CSeq numbers and SDP versions than this one.
        if method != Method::Bye && leg.dialog.ceiling() != reserved {
            core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        }
        Some((request, leg.flow))
    }

    fn start_transaction(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        (method, number): (Method, u32),
        to: Flow,
        bytes: Bytes,
    ) {
        let mut client = ClientTransaction::new(context, number, method, MediaSide::B, to, bytes.clone());
        client.purpose = RequestPurpose::Siprec;
        client.transports = RequestTransportHistory::new(context, Some(&self.trunk), &to, &bytes, false);
        client.credentials = OutgoingDigestState::for_trunk(Some(&self.trunk));
        // A node without a lease holds back in-dialog requests, and all that follows them. A probe changes nothing at
        // the recorder, so it must not block the call.
        client.summary.is_within = self.leg.is_some() && method != Method::Options;
        core.start_client_transaction(client, bytes);
        self.awaited = SiprecWait::Response(number);
        self.set_request_deadline(context, |egress| egress.timeout_seconds);
    }

    /// Sets the deadline of the pending request to one of the trunk's timeouts.
    fn set_request_deadline(&mut self, context: &NodeContextWithTime<'_>, timeout: fn(&Egress) -> u32) {
        let seconds = self.trunk.egress.as_ref().map_or(Egress::DEFAULT_TIMEOUT_SECONDS, timeout);
        self.due = context.now.mono + Duration::from_secs(seconds.into());
    }

    pub(super) fn on_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        response: &Message,
    ) {
        let code = response.code().unwrap_or(0);
        let now = context.now.mono;
        if code < 200 {
            return self.set_request_deadline(context, |egress| egress.progress_seconds);
        }
        self.report_gateway_outcome(
            core,
            if code == status::SERVICE_UNAVAILABLE { GatewayOutcome::Unavailable(None) } else { GatewayOutcome::Alive },
        );
        self.awaited = SiprecWait::Time;
        self.due = if self.is_outdated { now } else { now + SIPREC_OPTIONS_INTERVAL };
        let result = match (response.method() == Method::Invite, code) {
            (true, 200..300) => self.on_accepted(core, context, client, response),
            (true, status::REQUEST_PENDING) if self.leg.is_some() => {
                self.is_outdated = true;
                self.due = now + SIPREC_GLARE_RETRY_DELAY;
                Ok(())
            }
            // Only these responses to a probe mean that the dialog is gone (RFC 3261 §12.2.1.2).
            (true, _) | (false, status::REQUEST_TIMEOUT | status::CALL_DOES_NOT_EXIST) => {
                Err(SiprecFailure::Rejected(code))
            }
            (false, _) => {
                self.failures = 0;
                Ok(())
            }
        };
        if let Err(failure) = result {
            self.end_and_schedule_retry(core, context, failure);
        }
    }

    pub(super) fn on_no_response(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        loss: NoResponseCause,
    ) {
        // Retransmitting to a silent recorder would keep the call from being moved off a draining node.
        if let Some(silent) = core.transactions.client_by_id(client).filter(|client| client.is_calling()) {
            silent.end_after_transport_failure();
        }
        let (outcome, failure) = match loss {
            NoResponseCause::Timeout => (GatewayOutcome::Timeout, SiprecFailure::Timeout),
            NoResponseCause::Unreachable(tls) => {
                (tls.map_or(GatewayOutcome::Unreachable, GatewayOutcome::Tls), SiprecFailure::Unreachable)
            }
        };
        self.report_gateway_outcome(core, outcome);
        self.end_and_schedule_retry(core, context, failure);
    }

    /// Reports the outcome of an initial INVITE, so that other calls try a working gateway first.
    fn report_gateway_outcome(&self, core: &mut CommonState, outcome: GatewayOutcome) {
        if let Some(gateway) = self.hops.front().and_then(|hop| hop.gateway.clone()) {
            core.effects.push_back(Effect::Outcome { trunk: self.trunk.name.clone(), gateway, outcome });
        }
    }

    /// Acknowledges the 2xx to an INVITE, and applies its SDP answer.
    fn on_accepted(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        client: u32,
        response: &Message,
    ) -> Result<(), SiprecFailure> {
        let is_new = self.leg.is_none();
        let leg = self.leg.take().or_else(|| core.create_called_leg(context, client, response));
        let leg = self.leg.insert(leg.ok_or(SiprecFailure::Unreachable)?);
        leg.refresh_remote_target(response, context.locals);
        ack::acknowledge_on(core, context, client, leg);
        let targets = self.read_accepted_streams(response).ok_or(SiprecFailure::Media)?;
        if core.media.is_recorder_required(&self.trunk.name) && targets.iter().any(Option::is_none) {
            return Err(SiprecFailure::Media);
        }
        self.hops.clear();
        self.apply_recorder_stream_targets(core, &targets);
        if is_new {
            self.send_relay_request(core, SiprecRequest::Report { failure: None });
        }
        core.effects.push_back(Effect::Checkpoint(CheckpointKind::SessionChanged));
        Ok(())
    }
}
