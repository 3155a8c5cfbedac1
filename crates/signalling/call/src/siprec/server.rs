//! The recorder's requests: BYE, a new offer that moves or pauses the streams, and a request for the metadata.

use super::client::SIPREC_ALLOWED_METHODS;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::siprec::{SiprecSession, SiprecWait};
use crate::effect::MediaSide;
use crate::effect::siprec::SiprecFailure;
use primitives::clock::Instant;
use sip::{Flow, Message, Method, Name, recording};
use std::sync::Arc;

impl SiprecSession {
    pub(super) fn on_request(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        request: &Arc<Message>,
        flow: &Flow,
    ) {
        let (Some(leg), Some(cseq)) = (&mut self.leg, request.cseq()) else { return };
        let method = request.method();
        if method == Method::Ack {
            let is_awaited = self.answer.take_if(|answer| answer.machine.acknowledge(cseq.number)).is_some();
            if let Some(accepted) = self.accept(request).filter(|_| is_awaited) {
                self.aim(core, &accepted);
            }
            return;
        }
        let result = leg.dialog.accept(cseq).map(|()| leg.hear(request, flow, env.locals));
        let result = result.map_err(|reject| reject.code).and_then(|()| self.serve(core, env, request));
        let (code, sdp) = result.map_or_else(|code| (code, String::new()), |sdp| (200, sdp));
        let server = core.serve(env, MediaSide::B, flow, request);
        let Some(mut reply) = core.reply_as(server, code, b"", "") else { return };
        reply.add(Name::Allow, SIPREC_ALLOWED_METHODS);
        if code == 200 && matches!(method, Method::Invite | Method::Update) {
            reply.add(Name::Contact, self.contact(core, env, flow));
        }
        let bytes = reply.finish_with("application/sdp", sdp.as_bytes());
        core.respond_as_is(env, server, code, bytes.clone());
        if code == 200 && method == Method::Invite {
            self.answer = core.tx.server(server).and_then(|sent| sent.await_ack(env, bytes, cseq.number, None));
        } else if code == 200 && method == Method::Bye {
            self.leg = None;
            self.fail(core, env, SiprecFailure::Ended);
        }
    }

    /// Carries out a request, and returns the SDP for its 200, which may be empty, or the status that rejects it.
    fn serve(
        &mut self,
        core: &mut CommonState,
        env: &NodeContextWithTime<'_>,
        request: &Message,
    ) -> Result<String, u16> {
        let method = request.method();
        if !matches!(method, Method::Invite | Method::Update) {
            return if matches!(method, Method::Bye | Method::Options) { Ok(String::new()) } else { Err(405) };
        }
        if request.get(Name::ContentType).is_some_and(|kind| kind.starts_with(recording::SIPREC_METADATA_REQUEST_TYPE))
        {
            self.outdate(env.now.mono);
        }
        if method == Method::Update && !request.has_sdp() {
            return Ok(String::new());
        }
        let is_offering = match self.awaited {
            SiprecWait::Response(client) => {
                core.tx.client(client).is_some_and(|client| client.method == Method::Invite)
            }
            SiprecWait::Ports => true,
            SiprecWait::Time | SiprecWait::Hops => false,
        };
        let streams = self.streams.as_ref().filter(|_| !is_offering).ok_or(491_u16)?;
        if !request.has_sdp() {
            return Ok(streams.offer(&mut self.origin, self.is_paused));
        }
        let accepted = self.accept(request).ok_or(488_u16)?;
        self.aim(core, &accepted);
        Ok(streams.answer(&mut self.origin, self.is_paused, &accepted))
    }

    /// Retransmits our 2xx when due. If its ACK never arrives, the next probe decides whether the session is alive.
    pub(super) fn repeat_answer(&mut self, core: &mut CommonState, now: Instant) {
        let Some(answer) = &mut self.answer else { return };
        core.perform(answer.machine.handle_timeout(now), answer.outline, answer.to);
        self.answer.take_if(|answer| answer.machine.is_over());
    }
}
