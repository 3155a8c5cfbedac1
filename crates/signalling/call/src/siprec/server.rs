//! The recorder's requests: BYE, a new offer that moves or pauses the streams, and a request for the metadata.

use super::client::SIPREC_ALLOWED_METHODS;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::siprec::{SiprecSession, SiprecWait};
use crate::effect::MediaSide;
use crate::effect::siprec::SiprecFailure;
use primitives::clock::Instant;
use sip::{Flow, Message, Method, Name, recording, status};
use std::sync::Arc;

impl SiprecSession {
    pub(super) fn on_request(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &Arc<Message>,
        flow: &Flow,
    ) {
        let (Some(leg), Some(cseq)) = (&mut self.leg, request.cseq()) else { return };
        let method = request.method();
        if method == Method::Ack {
            let is_awaited = self.answer.take_if(|answer| answer.machine.acknowledge(cseq.number)).is_some();
            if let Some(accepted) = self.read_accepted_streams(request)
                && is_awaited
            {
                self.apply_recorder_stream_targets(core, &accepted);
            }
            return;
        }
        let result = leg.dialog.accept(cseq).map(|()| leg.update_from_request(request, flow, context.locals));
        let result = result.map_err(|reject| reject.code).and_then(|()| self.execute_request(core, context, request));
        let (code, sdp) = result.map_or_else(|code| (code, String::new()), |sdp| (status::OK, sdp));
        let server = core.create_server_transaction(context, MediaSide::B, flow, request);
        let Some(mut reply) = core.begin_response(server, code, b"", "") else { return };
        reply.add(Name::Allow, SIPREC_ALLOWED_METHODS);
        if code == status::OK && matches!(method, Method::Invite | Method::Update) {
            reply.add(Name::Contact, self.build_contact(core, context, flow));
        }
        let bytes = reply.finish_with("application/sdp", sdp.as_bytes());
        core.send_response_without_rules(context, server, code, bytes.clone());
        if code == status::OK && method == Method::Invite {
            self.answer = core
                .transactions
                .server_by_id(server)
                .and_then(|sent| sent.create_2xx_retransmission(context, bytes, cseq.number, None));
        } else if code == status::OK && method == Method::Bye {
            self.leg = None;
            self.end_and_schedule_retry(core, context, SiprecFailure::Ended);
        }
    }

    /// Carries out a request, and returns the SDP for its 200, which may be empty, or the status that rejects it.
    fn execute_request(
        &mut self,
        core: &mut CommonState,
        context: &NodeContextWithTime<'_>,
        request: &Message,
    ) -> Result<String, u16> {
        let method = request.method();
        if !matches!(method, Method::Invite | Method::Update) {
            return if matches!(method, Method::Bye | Method::Options) {
                Ok(String::new())
            } else {
                Err(status::METHOD_NOT_ALLOWED)
            };
        }
        if request.get(Name::ContentType).is_some_and(|kind| kind.starts_with(recording::SIPREC_METADATA_REQUEST_TYPE))
        {
            self.schedule_reinvite(context.now.mono);
        }
        if method == Method::Update && !request.has_sdp() {
            return Ok(String::new());
        }
        let is_offering = match self.awaited {
            SiprecWait::Response(client) => {
                core.transactions.client_by_id(client).is_some_and(|client| client.method == Method::Invite)
            }
            SiprecWait::Ports => true,
            SiprecWait::Time | SiprecWait::Hops => false,
        };
        if is_offering {
            return Err(status::REQUEST_PENDING);
        }
        let streams = self.streams.as_ref().ok_or(status::REQUEST_PENDING)?;
        if !request.has_sdp() {
            return Ok(streams.write_offer(&mut self.origin, self.is_paused));
        }
        let accepted = self.read_accepted_streams(request).ok_or(status::NOT_ACCEPTABLE_HERE)?;
        self.apply_recorder_stream_targets(core, &accepted);
        Ok(streams.write_answer(&mut self.origin, self.is_paused, &accepted))
    }

    /// Retransmits our 2xx when due. If its ACK never arrives, the next probe decides whether the session is alive.
    pub(super) fn retransmit_answer(&mut self, core: &mut CommonState, now: Instant) {
        let Some(answer) = &mut self.answer else { return };
        core.execute_transaction_action(answer.machine.handle_timeout(now), answer.summary, answer.to);
        self.answer.take_if(|answer| answer.machine.is_over());
    }
}
