//! A caller's stay in a queue or conference room, and its reports to the coordinator.

use crate::effect::Effect;
use crate::id::CallId;
use crate::stored::{StoredVisit, VisitPhase};
use primitives::clock::Instant;
use proto::{RoomAction, VisitReport};

#[derive(Clone, Debug)]
pub(crate) struct QueueOrRoomVisit {
    pub(crate) at: StoredVisit,
    /// When the next report is due.
    pub(crate) due: Instant,
    /// A moderator's command for that report.
    pub(crate) action: RoomAction,
}

impl QueueOrRoomVisit {
    /// A visit that reports at once.
    pub(crate) fn new(at: StoredVisit) -> Box<Self> {
        Box::new(Self { at, due: Instant::ORIGIN, action: RoomAction::None })
    }

    /// The report, without the caller and the time.
    pub(crate) fn build_report(&self, call: CallId, attempt: u32) -> VisitReport {
        let StoredVisit { venue, round, agents, has_wrong_pin, is_moderator, is_muted, .. } = self.at.clone();
        VisitReport {
            call: call.to_string(),
            attempt,
            venue,
            round,
            agents,
            has_wrong_pin,
            is_moderator,
            is_muted,
            is_admitted: matches!(self.at.phase(), VisitPhase::Waiting | VisitPhase::Mixed),
            is_mixed: self.at.phase() == VisitPhase::Mixed,
            action: self.action.into(),
            ..VisitReport::default()
        }
    }

    /// The last report, with the `agent` that has taken the caller.
    pub(crate) fn build_last_report(&self, call: CallId, attempt: u32, agent: Option<&str>) -> Effect {
        let agents = Vec::from_iter(agent.map(str::to_owned));
        Effect::Visit(Box::new(VisitReport { has_left: true, agents, ..self.build_report(call, attempt) }))
    }
}
