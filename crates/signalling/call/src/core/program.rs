//! The checkpointed state from which the steps of a menu or stream follow ([`crate::steps`]).

use crate::core::CommonState;
use crate::core::visit::QueueOrRoomVisit;
use crate::effect::MediaSide;
use crate::identity::source::TrunkOrUser;
pub(crate) use crate::stored::{StoredOrigin as Origin, StoredPosition as Position};
use primitives::clock::Instant;
use routing::AnsweredMenuOrStreamLeg;
use schema::Destination;

/// The program of a local party that can send the call onward.
#[derive(Clone, Debug)]
pub(crate) struct MenuOrStreamProgram {
    /// The number of the attempt that the local party answered.
    pub(crate) attempt: u32,
    /// The party that called the local party: the caller, or a transferor. `origin` has the details of its call.
    pub(crate) source: TrunkOrUser,
    pub(crate) origin: Origin,
    pub(crate) answered: AnsweredMenuOrStreamLeg,
    /// The destination, from its choice until it answers or fails. A restored call dials it again.
    pub(crate) next: Option<Destination>,
    /// The caller's position, if the local party is a menu.
    pub(crate) menu: Option<Position>,
    /// The same for a queue or conference room.
    pub(crate) visit: Option<Box<QueueOrRoomVisit>>,
    /// When the current wait ends. It is not replicated: a caller gets the full time again after a takeover.
    pub(crate) until: Option<Instant>,
}

impl CommonState {
    pub(crate) fn program(&self, side: MediaSide) -> Option<&MenuOrStreamProgram> {
        self.programs.as_ref()?[side.index()].as_ref()
    }

    pub(crate) fn program_mut(&mut self, side: MediaSide) -> Option<&mut MenuOrStreamProgram> {
        self.programs.as_mut()?[side.index()].as_mut()
    }

    /// Whether the call's transfer is the dialling of a menu, queue or stream. It can be cancelled at any time, because
    /// the program dials again from its position.
    pub(crate) fn is_program_dialling(&self) -> bool {
        self.change.transfer.as_ref().is_some_and(|it| it.refer.is_none() && self.program(it.replaced_side).is_some())
            && !self.is_transfer_by_api_action()
            && !self.has_emergency_exemption()
    }

    /// Leaves the queue or room on `side`, if there is one. `agent` has taken the caller.
    pub(crate) fn leave_queue_or_room(&mut self, side: MediaSide, agent: Option<&str>) {
        if let Some((visit, attempt)) = self.program_mut(side).and_then(|it| Some((it.visit.take()?, it.attempt))) {
            self.effects.push_back(visit.build_last_report(self.id, attempt, agent));
        }
    }

    /// Replaces the program of `side`. A call without programs allocates nothing.
    pub(crate) fn set_program(&mut self, side: MediaSide, program: Option<MenuOrStreamProgram>) {
        if program.is_some() || self.program(side.other()).is_some() {
            self.programs.get_or_insert_default()[side.index()] = program;
        } else {
            self.programs = None;
        }
    }
}
