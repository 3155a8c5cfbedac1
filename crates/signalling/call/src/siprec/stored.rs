//! A recording session in a checkpoint, and its move to the node that takes the call over.

use super::each_session;
use crate::context::NodeContextWithTime;
use crate::core::CommonState;
use crate::core::leg::Leg;
use crate::core::siprec::{SdpOrigin, SiprecSession, SiprecSessions};
pub(crate) use crate::stored::StoredSiprec;
use sip::dialog::TAKEOVER_CSEQ_GAP;

impl StoredSiprec {
    pub(crate) fn of_call(core: &CommonState) -> Option<Box<Self>> {
        let (first, others) = core.siprec.as_ref()?.split_first()?;
        Some(Box::new(Self { others: others.iter().map(Self::of).collect(), ..Self::of(first) }))
    }

    pub(crate) fn restore_all(mut self, env: &NodeContextWithTime<'_>) -> SiprecSessions {
        let others = std::mem::take(&mut self.others);
        Some(Box::new([self].into_iter().chain(others).map(|stored| stored.restore(env)).collect()))
    }

    fn of(session: &SiprecSession) -> Self {
        let encoded = |leg: &Leg| postcard::to_allocvec(&(&leg.dialog, leg.flow, leg.pinned)).ok();
        Self {
            recorder: session.trunk.name.to_string(),
            participants: Some(session.participants.clone()),
            leg: session.leg.as_ref().and_then(encoded),
            sdp_id: session.origin.id,
            sdp_version: session.origin.version,
            others: Vec::new(),
        }
    }

    fn restore(self, env: &NodeContextWithTime<'_>) -> SiprecSession {
        SiprecSession {
            leg: self.leg.and_then(|bytes| postcard::from_bytes(&bytes).ok()).map(Leg::of_dialog),
            origin: SdpOrigin { id: self.sdp_id, version: self.sdp_version },
            ..SiprecSession::new(env, &self.recorder, self.participants.unwrap_or_default())
        }
    }
}

/// Skips the numbers that the call's previous node may have used in the session, and sends its requests from this node.
pub(crate) fn take_over(core: &mut CommonState, env: &NodeContextWithTime<'_>) {
    each_session(core, |session, core| {
        session.origin.version = session.origin.version.saturating_add(TAKEOVER_CSEQ_GAP + core.spare());
        if let Some(leg) = &mut session.leg {
            leg.take_over(&env.locals.for_trunk(Some(&session.trunk)), core.spare(), false);
        }
    });
}
