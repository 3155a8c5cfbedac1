//! Executes the requests of a call's recording session (SIPREC): finds the recorder, and forks the audio to it.

use crate::calls::call_ref::CallRef;
use crate::calls::message::CallMessage;
use crate::effects::{CallEffectExecutor, EffectOutcome};
use crate::hops;
use ::call::Input;
use ::call::effect::siprec::{SiprecFailure, SiprecRequest, SiprecStreamTarget};
use ::call::input::SiprecReply as Reply;
use primitives::clock::Now;
use relay::RecorderForkTarget;
use schema::{Name, Trunk};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

impl CallEffectExecutor {
    /// Executes one request. A call without an actor has ended, and its ports are already released.
    pub(crate) fn execute_siprec_request(
        self: &Arc<Self>,
        me: Option<CallRef>,
        now: Now,
        (recorder, request): (Name, SiprecRequest),
    ) -> EffectOutcome {
        let Some(me) = me else { return EffectOutcome::Done };
        let relay = &self.media.relay;
        let session = me.slot.relay_session();
        let reply = match request {
            SiprecRequest::Locate { trunk, seed } => self.locate_recorder(me, now, trunk, seed),
            SiprecRequest::Open { peer, keys } => Some(Reply::Opened(
                session.and_then(|session| relay.open_fork(session, &recorder, peer, keys.as_ref()).ok()),
            )),
            SiprecRequest::Aim { host, targets }
                if targets.iter().flatten().any(|to| !self.permits_siprec_target(to, host)) =>
            {
                Some(Reply::Forbidden)
            }
            SiprecRequest::Aim { targets, .. } => {
                if let Some(session) = session {
                    relay.aim_fork(session, &recorder, targets.map(|to| to.map(fork_target)));
                }
                None
            }
            SiprecRequest::Close => {
                if let Some(session) = session {
                    relay.close_fork(session, &recorder);
                }
                None
            }
            SiprecRequest::Report { failure } => {
                report_session_result(&recorder, failure);
                None
            }
        };
        reply.map_or(EffectOutcome::Done, |reply| EffectOutcome::Answer(Input::Siprec(Box::new((recorder, reply)))))
    }

    /// Returns the recorder's hops if they need no DNS lookup, and otherwise sends them to the call later.
    fn locate_recorder(self: &Arc<Self>, me: CallRef, now: Now, trunk: Arc<Trunk>, seed: u64) -> Option<Reply> {
        let gateways = self.trunks.gateway_candidates(&trunk, now.mono, seed, false);
        if let Some(hops) = hops::hops_without_dns(&gateways, hops::proxy_of(&trunk)) {
            return Some(Reply::Located(self.trunks.apply_service_route(&trunk, hops).into_vec()));
        }
        let effects = Arc::clone(self);
        supervise::spawn(async move {
            let hops = effects.trunks.resolve_gateways(&trunk, &gateways, seed).await.unwrap_or_default();
            me.cast(CallMessage::Input(Box::new(Input::Siprec(Box::new((
                trunk.name.clone(),
                Reply::Located(hops.into_vec()),
            ))))));
        });
        None
    }

    /// Whether the destination rules allow a stream to a recorder whose SIP address is `host`.
    fn permits_siprec_target(&self, target: &SiprecStreamTarget, host: IpAddr) -> bool {
        let permits = |to: SocketAddr| self.media.guard.permits_media((to.ip(), to.port()), Some(host));
        permits(target.rtp) && permits(target.rtcp)
    }
}

const fn fork_target(
    SiprecStreamTarget { rtp, rtcp, encoding, is_encrypted }: SiprecStreamTarget,
) -> RecorderForkTarget {
    RecorderForkTarget { addresses: [rtp, rtcp], encoding, is_encrypted }
}

fn report_session_result(recorder: &str, failure: Option<SiprecFailure>) {
    if let Some(reason) = failure {
        tracing::warn!(recorder, ?reason, "siprec: recording session failed; the call is not being recorded");
    }
    metrics::counter!("tandem_siprec_sessions_total", "result" => failure.map_or("started", SiprecFailure::metric_label))
        .increment(1);
}
