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
        Some(Box::new(Self { others: others.iter().map(Self::from_session).collect(), ..Self::from_session(first) }))
    }

    pub(crate) fn restore_all(mut self, context: &NodeContextWithTime<'_>) -> SiprecSessions {
        let others = std::mem::take(&mut self.others);
        Some(Box::new([self].into_iter().chain(others).map(|stored| stored.into_session(context)).collect()))
    }

    fn from_session(session: &SiprecSession) -> Self {
        let encoded = |leg: &Leg| postcard::to_allocvec(&(&leg.dialog, leg.flow, leg.is_behind_nat)).ok();
        Self {
            recorder: session.trunk.name.to_string(),
            participants: Some(session.participants.clone()),
            leg: session.leg.as_ref().and_then(encoded),
            sdp_id: session.origin.id,
            sdp_version: session.origin.version,
            others: Vec::new(),
        }
    }

    fn into_session(self, context: &NodeContextWithTime<'_>) -> SiprecSession {
        SiprecSession {
            leg: self.leg.and_then(|bytes| postcard::from_bytes(&bytes).ok()).map(Leg::from_dialog),
            origin: SdpOrigin { id: self.sdp_id, version: self.sdp_version },
            ..SiprecSession::new(context, &self.recorder, self.participants.unwrap_or_default())
        }
    }
}

/// Skips the numbers that the call's previous node may have used in the session, and sends its requests from this node.
pub(crate) fn take_over(core: &mut CommonState, context: &NodeContextWithTime<'_>) {
    each_session(core, |session, core| {
        session.origin.version = session.origin.version.saturating_add(TAKEOVER_CSEQ_GAP + core.takeover_cseq_gap());
        if let Some(leg) = &mut session.leg {
            leg.adapt_after_takeover(
                &context.locals.filter_for_trunk(Some(&session.trunk)),
                core.takeover_cseq_gap(),
                false,
            );
        }
    });
}
