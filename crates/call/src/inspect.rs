//! What the node of a call asks of it, and nothing changes by.

use crate::call::Call;
use crate::effect::Event;
use crate::identity::source::Source;
use crate::records::answered::{Connected, answered_legs};
use crate::records::charging::Callee;
use crate::state::State;
use credit::Money;
use model::Trunk;
use routing::Target;
use smallvec::SmallVec;
use std::net::SocketAddr;
use std::sync::Arc;

impl Call {
    /// The trunks of which the call holds a channel, one entry a channel: that of its caller and those that were seized.
    pub fn channels(&self) -> impl Iterator<Item = &Arc<Trunk>> {
        self.core.resources.channels()
    }

    /// Who takes part: the caller, and whoever was called and holds a channel.
    #[must_use]
    pub fn parties(&self) -> Vec<Target> {
        let caller = self.core.caller.as_ref().map(|caller| match &caller.source {
            Source::Trunk(trunk) => Target::Trunk(trunk.clone()),
            Source::User(user) => Target::User(user.clone()),
        });
        caller
            .into_iter()
            .chain(self.core.resources.seized_targets().iter().map(|(_, target)| target.clone()))
            .collect()
    }

    /// What is reserved for its legs: by which attempt they were called, whose it is, and how much.
    #[must_use]
    pub fn reservations(&self) -> Vec<(u32, Arc<str>, Money)> {
        let callees = self.state.answered().into_iter().flat_map(Connected::callees);
        let reserved = |callee: &Callee| {
            Some((callee.attempt, callee.deal.as_ref()?.payer.clone(), callee.meter.as_ref()?.reserved()))
        };
        callees.filter_map(reserved).collect()
    }

    /// The caller's INVITE, while it waits for its final response: what comes of its transaction belongs to this call.
    #[must_use]
    pub fn invite(&self) -> Option<&[u8]> {
        self.core.invite.as_ref().map(|invite| &**invite.bytes())
    }

    /// Whether it calls for help.
    #[must_use]
    pub fn is_emergency(&self) -> bool {
        self.core.caller.as_ref().is_some_and(|caller| caller.emergency)
    }

    /// Whether the call is answered and nothing is under way: its checkpoint then says everything.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.is_connected() && self.core.tx.is_empty() && self.core.reinvite.is_none()
    }

    /// Whether it is answered, and neither party nor we wait for an answer: it can move to another node at this moment.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        let core = &self.core;
        let settled = core.reinvite.is_none()
            && core.transferor.is_none()
            && core.attended.is_none()
            && core.media.open_offer().is_none();
        self.is_connected() && settled && !core.tx.is_needed()
    }

    /// The Call-IDs of both legs, while the call [is quiet](Self::is_quiet).
    #[must_use]
    pub fn call_ids(&self) -> Option<[&str; 2]> {
        let path = self.core.paths.first().filter(|_| self.is_quiet())?;
        Some(path.legs.each_ref().map(|leg| leg.dialog.call_id()))
    }

    /// How often another node has taken it over.
    #[must_use]
    pub const fn takeovers(&self) -> u32 {
        self.core.takeovers
    }

    /// Whether a party has ended it, and not a timeout or a limit.
    #[must_use]
    pub const fn is_ended_by_party(&self) -> bool {
        self.core.is_ended_by_party
    }

    /// Whether both parties talk, and neither is asked to follow the call to this node.
    const fn is_connected(&self) -> bool {
        matches!(self.state, State::Connected(_)) && self.moving.is_none()
    }

    /// Whether somebody has answered it and it goes on.
    #[must_use]
    pub const fn is_answered(&self) -> bool {
        matches!(self.state, State::Answering(_) | State::Connected(_) | State::Transferring(_))
    }

    /// One event for each answered leg that is up: the call has come to this node, or has left it.
    pub fn carried(&self, here: bool) -> SmallVec<[Event; 2]> {
        let core = &self.core;
        let legs = self.state.connected().into_iter().flat_map(move |call| answered_legs(core, call));
        legs.map(|(_, trunk, direction)| Event::Carried { trunk, direction, here }).collect()
    }

    /// Whom [`Self::take_over`] will write to.
    #[must_use]
    pub fn peers(&self) -> SmallVec<[SocketAddr; 2]> {
        match self.core.paths.first() {
            Some(path) => {
                let legs = path.legs.iter().filter(|leg| !leg.gone && !leg.flow.is_between_calls());
                legs.map(|leg| leg.reachable_at()).collect()
            }
            None => {
                let invites = self.undone.iter().flat_map(|undone| &undone.invites).map(|out| out.flow.remote);
                self.core.caller.iter().map(|caller| caller.flow.remote).chain(invites).collect()
            }
        }
    }
}
