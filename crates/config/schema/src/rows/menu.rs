//! `[[group]]`: ring groups. `[[menu]]`: voice menus (IVR).

use super::{Destination, Name, words};
use crate::hours::Hours;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};

words! {
    /// How a ring group calls its members.
    Ring {
        /// All at once. The first to answer gets the call.
        All = "all",
        /// One after the other.
        InOrder = "in_order",
    }
}

/// When a ring group or menu takes calls, and where they go at other times.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OpeningHours {
    /// The opening hours.
    pub hours: Hours,
    /// The destination outside them.
    pub on_closed: Destination,
}

impl OpeningHours {
    /// The destination of a call at the time `at`, if that is outside the opening hours.
    #[must_use]
    pub fn closed_at(&self, at: Wall) -> Option<&Destination> {
        (!self.hours.open_at(at)).then_some(&self.on_closed)
    }
}

/// A ring group.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Group {
    /// The name, unique among groups.
    pub name: Name,
    /// The owning account.
    pub account: Option<Name>,
    /// The SIP users, trunks and numbers that are called.
    pub members: Vec<Destination>,
    /// How they are called.
    pub ring: Ring,
    /// How long each member may ring.
    pub ring_seconds: u32,
    /// The destination if no member answers.
    pub on_failure: Option<Destination>,
    /// The opening hours; always open without them.
    pub opening: Option<OpeningHours>,
}

impl Group {
    /// The most members of a group.
    pub const MAX_MEMBERS: usize = 20;
    /// The default of `ring_seconds`.
    pub const RING_SECONDS: u32 = 20;

    /// The members and fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let members = self.members.iter().map(|member| ("members", member));
        members.chain(fallbacks(self.on_failure.as_ref(), self.opening.as_ref()))
    }
}

/// A voice menu, which answers the call, plays a prompt and sends the call on by the digits that the caller presses.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Menu {
    /// The name, unique among menus.
    pub name: Name,
    /// The owning account.
    pub account: Option<Name>,
    /// The announcement that lists the options.
    pub prompt: Name,
    /// The options, with distinct digits.
    pub options: Vec<MenuOption>,
    /// How long to wait for a digit after the prompt or the previous digit.
    pub timeout_seconds: u32,
    /// How often the prompt is repeated after a timeout or wrong digits.
    pub retries: u32,
    /// The announcement after wrong digits.
    pub invalid_prompt: Option<Name>,
    /// The destination if the retries are used up, or the chosen destination does not answer.
    pub on_failure: Option<Destination>,
    /// The opening hours; always open without them.
    pub opening: Option<OpeningHours>,
}

/// One option of a menu.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MenuOption {
    /// The keys that select it: `0`–`9`, `*` and `#`.
    pub digits: Name,
    /// The destination.
    pub to: Destination,
}

impl Menu {
    /// The most options of a menu.
    pub const MAX_OPTIONS: usize = 200;
    /// The most digits of an option.
    pub const MAX_DIGITS: usize = 16;
    /// The default of `timeout_seconds`.
    pub const TIMEOUT_SECONDS: u32 = 5;
    /// The default of `retries`.
    pub const RETRIES: u32 = 2;

    /// The destinations of the options and the fallback destinations, each with its configuration key.
    pub fn destinations(&self) -> impl Iterator<Item = (&'static str, &Destination)> {
        let options = self.options.iter().map(|option| ("options", &option.to));
        options.chain(fallbacks(self.on_failure.as_ref(), self.opening.as_ref()))
    }
}

fn fallbacks<'r>(
    on_failure: Option<&'r Destination>,
    opening: Option<&'r OpeningHours>,
) -> impl Iterator<Item = (&'static str, &'r Destination)> {
    let on_closed = opening.map(|opening| ("on_closed", &opening.on_closed));
    on_failure.map(|to| ("on_failure", to)).into_iter().chain(on_closed)
}
