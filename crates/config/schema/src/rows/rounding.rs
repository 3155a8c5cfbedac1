//! How a rate deck rounds durations and amounts, as agreed in the contract with a customer or vendor.

use super::words;
use crate::column::syntax::{keyword, range};
use crate::column::table::table;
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

table! {
    /// The rounding rules of a rate deck.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Rounding {
        /// How a call's duration is rounded to whole seconds, before the billing increments apply.
        seconds: Round = keyword().or(Rounding::DEFAULT.seconds).key("round_seconds").since(10),
        /// How a call's amount is rounded to `decimals` places.
        amount: Round = keyword().or(Rounding::DEFAULT.amount).key("round_amount").since(10),
        /// Decimal places of a call's amount.
        decimals: u8 = range(0..=Rounding::MAX_DECIMALS.into()).or(Rounding::DEFAULT.decimals).since(10),
    }
}

impl Rounding {
    /// The precision of the ledger.
    pub const MAX_DECIMALS: u8 = 6;
    /// The rules of a deck that sets none.
    pub const DEFAULT: Self = Self { seconds: Round::Up, amount: Round::Nearest, decimals: Self::MAX_DECIMALS };

    /// Whether these are the rules of a deck that sets none.
    #[must_use]
    #[inline]
    pub fn is_default(&self) -> bool {
        *self == Self::DEFAULT
    }
}

impl Default for Rounding {
    fn default() -> Self {
        Self::DEFAULT
    }
}
