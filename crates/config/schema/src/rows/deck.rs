//! `[[deck]]` and `[[deck.rate]]`: call rates by destination.

use super::{Currency, Name, Rounding};
use crate::breakout::Breakout;
use crate::digits::Prefix;
use crate::qualifier::Qualifier;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};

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
    /// The deck whose rates apply unless this deck has an exception.
    #[serde(default)]
    pub base: Option<Name>,
    /// How durations and amounts are rounded.
    #[serde(default)]
    pub rounding: Rounding,
    /// How to read the deck's rate sheets, newest first. In a document, `None` keeps the stored profiles.
    #[serde(default)]
    pub import: Option<Vec<ImportProfile>>,
}

/// The import options for files of one layout.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImportProfile {
    /// The headers of the layout. If empty, the profile applies to every file that no other profile fits.
    pub headers: Vec<String>,
    /// Each option's name and value, in the order of `Profile::STORED`.
    pub options: Vec<(String, String)>,
}

impl ImportProfile {
    /// The most profiles of one deck.
    pub const MAX_PER_DECK: usize = 8;
}

/// The rate for one prefix during one period. Its key is deck, prefix, `from` and qualifier.
#[derive(Clone, PartialEq, Debug, Deserialize)]
pub struct Rate {
    /// The deck that the rate belongs to.
    pub deck: Name,
    /// The destination prefix.
    pub prefix: Prefix,
    /// The conditions under which the rate applies.
    #[serde(default)]
    pub qualifier: Qualifier,
    /// Price per minute.
    pub rate: Decimal,
    /// Price per minute of the initial increment, if it differs from `rate`.
    #[serde(default)]
    pub first_rate: Option<Decimal>,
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

/// Omits an unset `qualifier` and `first_rate` in JSON, because millions of stored rates have neither.
impl Serialize for Rate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            deck,
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
        } = self;
        let is_positional = !serializer.is_human_readable();
        let mut row = serializer.serialize_struct("Rate", 12)?;
        row.serialize_field("deck", deck)?;
        row.serialize_field("prefix", prefix)?;
        if is_positional || !qualifier.is_none() {
            row.serialize_field("qualifier", qualifier)?;
        }
        row.serialize_field("rate", rate)?;
        if is_positional || first_rate.is_some() {
            row.serialize_field("first_rate", first_rate)?;
        }
        row.serialize_field("connect_fee", connect_fee)?;
        row.serialize_field("initial", initial)?;
        row.serialize_field("next", next)?;
        row.serialize_field("from", from)?;
        row.serialize_field("to", to)?;
        row.serialize_field("closed", closed)?;
        row.serialize_field("destination", destination)?;
        row.end()
    }
}

impl Rate {
    /// Returns the rate without its deck name.
    #[must_use]
    pub const fn price(&self) -> Price {
        let Self {
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
            deck: _,
        } = *self;
        Price { prefix, qualifier, rate, first_rate, connect_fee, initial, next, from, to, closed, destination }
    }
}

/// A rate without its deck name, as used in lookups, blocks and imported lists.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Price {
    /// The destination prefix.
    pub prefix: Prefix,
    /// The conditions under which the rate applies.
    pub qualifier: Qualifier,
    /// Price per minute.
    pub rate: Decimal,
    /// Price per minute of the initial increment, if it differs from `rate`.
    pub first_rate: Option<Decimal>,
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
    /// Whether `at` is within the rate's validity.
    #[must_use]
    pub fn is_in_effect(&self, at: Wall) -> bool {
        self.from.is_none_or(|from| from <= at) && self.to.is_none_or(|to| to > at)
    }

    /// This rate with a surcharge's `rate` and `connect_fee` added. The increments stay those of this rate.
    #[must_use]
    pub fn plus(&self, surcharge: &Self) -> Self {
        Self {
            rate: self.rate.saturating_add(surcharge.rate),
            first_rate: self.first_rate.map(|first| first.saturating_add(surcharge.rate)),
            connect_fee: self.connect_fee.saturating_add(surcharge.connect_fee),
            ..*self
        }
    }

    /// Converts to a rate of the given deck.
    #[must_use]
    pub fn of_deck(&self, deck: &Name) -> Rate {
        let Self { prefix, qualifier, rate, first_rate, connect_fee, initial, next, from, to, closed, destination } =
            *self;
        Rate {
            deck: deck.clone(),
            prefix,
            qualifier,
            rate,
            first_rate,
            connect_fee,
            initial,
            next,
            from,
            to,
            closed,
            destination,
        }
    }
}
