//! Call rating: a rate deck, a number and a time give a [`Tariff`]; a tariff and a duration give a [`BilledAmount`].
//!
//! A call leg has one [`Charge`] per party that pays or is paid, each with its own billed seconds and currency. A
//! [`LegRating`] fixes all their tariffs when the call starts, so later configuration changes do not affect its price.
//!
//! **Rounding.** Duration is rounded to whole seconds, then up to the billing increments: `initial`, then multiples of
//! `next`. The amount is computed exactly and rounded once, at the end. The deck's [`schema::Rounding`] sets both
//! directions and the precision. The only other values rounded are derived exchange rates ([`exchange`]).
//!
//! Pure: no clock or file access. Tables and times are passed in as values.

mod basis;
mod charge;
pub mod exchange;
mod leg_rating;
mod packed;
mod tariff;

pub use basis::RatingBasis;
pub use charge::{Charge, ChargeRole, covering_bundle};
pub use leg_rating::{CdrPrices, LegRating};
pub use tariff::{AMOUNT_DECIMALS, BilledAmount, RateLookupResult, TYPICAL_CALL_MS, Tariff};
