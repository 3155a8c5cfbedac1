//! How a rate deck rounds durations and amounts, as agreed in the contract with a customer or vendor.

use super::words;
use serde::{Deserialize, Serialize};

words! {
    /// The direction in which a value is rounded.
    Round {
        /// To the nearest value, with halves rounded up.
        Nearest = "nearest",
        /// Up.
        Up = "up",
        /// Down.
        Down = "down",
    }
}

/// The rounding rules of a rate deck.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Rounding {
    /// How a call's duration is rounded to whole seconds, before the billing increments apply.
    pub seconds: Round,
    /// How a call's amount is rounded to `decimals`.
    pub amount: Round,
    /// The decimal places of a call's amount, at most [`Rounding::MAX_DECIMALS`].
    pub decimals: u8,
}

impl Rounding {
    /// The precision of the ledger.
    pub const MAX_DECIMALS: u8 = 6;
    /// The rules of a deck that sets none.
    pub const DEFAULT: Self = Self { seconds: Round::Up, amount: Round::Nearest, decimals: Self::MAX_DECIMALS };

    /// Whether these are the rules of a deck that sets none.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::DEFAULT
    }
}

impl Default for Rounding {
    fn default() -> Self {
        Self::DEFAULT
    }
}
