//! `[[exchange]]`: currency exchange rates.

use super::Currency;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// An exchange rate with its effective date. Its key is every field except `rate`.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub struct Exchange {
    /// The base currency.
    pub from: Currency,
    /// The quote currency: one unit of `from` is worth `rate` units of it.
    pub to: Currency,
    /// The exchange rate; greater than zero.
    pub rate: Decimal,
    /// The effective date; `None` is unbounded. The rate applies until the next one for the same pair.
    pub since: Option<Wall>,
}
