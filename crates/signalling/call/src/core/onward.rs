//! The state of a call with a local party, such as a menu, that can send it onward to another destination.

use crate::context::Env;
use crate::core::Core;
use crate::effect::{Effect, MediaSide, Point};
use crate::identity::source::Source;
pub(crate) use crate::stored::MenuPhase as Phase;
use primitives::clock::Instant;
use routing::Answered;
use schema::{Destination, Name};
use trunk::Identity;

/// The built-in announcement that the caller hears while the destination rings, unless the DID's account has its own.
const RINGBACK: &str = "ringback";

/// What a call with a local party needs in order to go onward.
#[derive(Clone, Debug)]
pub(crate) struct Onward {
    /// The local party's side.
    pub(crate) side: MediaSide,
    /// The number of the attempt that the local party answered.
    pub(crate) attempt: u32,
    pub(crate) origin: Origin,
    pub(crate) answered: Answered,
    /// The destination, from its choice until it answers or fails. A restored call dials it again.
    pub(crate) next: Option<Destination>,
    /// The caller's position, if the local party is a menu.
    pub(crate) menu: Option<Position>,
}

/// The party that called the local party: the caller, or a transferor.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) source: Source,
    pub(crate) identity: Identity,
    pub(crate) is_hidden: bool,
    /// The party that hears the local party has never listed its codecs in an offer.
    pub(crate) is_late_offer: bool,
    /// The display name, as written in From.
    pub(crate) name: Box<str>,
    /// The Max-Forwards of onward legs.
    pub(crate) forwards: u8,
    /// How many menus the call has entered.
    pub(crate) menus: u32,
}

/// Where a caller is in a menu.
#[derive(Clone, Debug)]
pub(crate) struct Position {
    pub(crate) menu: Name,
    pub(crate) phase: Phase,
    /// The digits of the current try.
    pub(crate) digits: String,
    /// How many tries have ended in a timeout or wrong digits.
    pub(crate) errors: u32,
    /// When the wait for a digit ends. It is not replicated: a caller gets the full time again after a takeover.
    pub(crate) until: Option<Instant>,
}

impl Onward {
    /// Whether a destination has been chosen.
    pub(crate) const fn is_under_way(&self) -> bool {
        self.next.is_some()
    }

    /// Chooses the destination. It is called once the call is ready for a transfer.
    pub(crate) fn send(&mut self, core: &mut Core, env: &Env<'_>, to: Destination) {
        let tables = env.view.tables();
        let owner =
            env.view.number(self.answered.number).and_then(|did| did.account.as_ref().or(tables.owner_of(&did.to)));
        let own = owner.and_then(|owner| env.view.account(owner)?.announcements.as_ref()?.ringback.clone());
        core.media.set_prompt(&mut core.out, self.side, Some(own.unwrap_or_else(|| Name::from(RINGBACK))), true);
        self.next = Some(to);
        core.out.push_back(Effect::Checkpoint(Point::C4));
    }
}
