//! `[[deck]]` and `[[deck.rate]]`: call rates by destination.

use super::{Currency, Name};
use crate::breakout::Breakout;
use crate::digits::Prefix;
use clock::Wall;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// A rate deck's header.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Deck {
    /// The name, unique among decks.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// The currency of all its rates.
    pub currency: Currency,
}

/// The rate for one prefix during one period. Its key is deck, prefix and `from`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Rate {
    /// The deck that the rate belongs to.
    pub deck: Name,
    /// The destination prefix.
    pub prefix: Prefix,
    /// Price per minute.
    pub rate: Decimal,
    /// Charged once per call.
    pub connect_fee: Decimal,
    /// Initial billing increment: the minimum billed seconds.
    pub initial: u32,
    /// Subsequent billing increment in seconds; at least 1.
    pub next: u32,
    /// Start of validity (inclusive); `None` is unbounded.
    pub from: Option<Wall>,
    /// End of validity (exclusive); `None` is unbounded.
    pub to: Option<Wall>,
    /// The destination is blocked for selling and buying, even if a shorter prefix has a rate.
    #[serde(default)]
    pub closed: bool,
    /// The destination's name in the rate deck.
    #[serde(default)]
    pub destination: Breakout,
}

impl Rate {
    /// Returns the rate without its deck name.
    #[must_use]
    pub const fn price(&self) -> Price {
        let Self { prefix, rate, connect_fee, initial, next, from, to, closed, destination, deck: _ } = *self;
        Price { prefix, rate, connect_fee, initial, next, from, to, closed, destination }
    }
}

/// A rate without its deck name, as used in lookups, blocks and imported lists.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Price {
    /// The destination prefix.
    pub prefix: Prefix,
    /// Price per minute.
    pub rate: Decimal,
    /// Charged once per call.
    pub connect_fee: Decimal,
    /// Initial billing increment: the minimum billed seconds.
    pub initial: u32,
    /// Subsequent billing increment in seconds; at least 1.
    pub next: u32,
    /// Start of validity (inclusive); `None` is unbounded.
    pub from: Option<Wall>,
    /// End of validity (exclusive); `None` is unbounded.
    pub to: Option<Wall>,
    /// The destination is blocked for selling and buying, even if a shorter prefix has a rate.
    pub closed: bool,
    /// The destination's name in the rate deck.
    pub destination: Breakout,
}

impl Price {
    /// Converts to a rate of the given deck.
    #[must_use]
    pub fn of_deck(&self, deck: &Name) -> Rate {
        let Self { prefix, rate, connect_fee, initial, next, from, to, closed, destination } = *self;
        Rate { deck: deck.clone(), prefix, rate, connect_fee, initial, next, from, to, closed, destination }
    }
}
