//! Call rating: a rate deck, a number and a time give a [`Tariff`]; a tariff and a duration give a [`Billed`].
//!
//! A call leg has one [`Charge`] per party that pays or is paid, each with its own billed seconds and currency. A
//! [`Deal`] fixes all their tariffs when the call starts, so later configuration changes do not affect its price.
//!
//! **Rounding.** Duration is rounded to whole seconds, then up to the billing increments: `initial`, then multiples of
//! `next`. The amount is computed exactly and rounded once, at the end. The deck's [`schema::Rounding`] sets both
//! directions and the precision. The only other values rounded are derived exchange rates ([`exchange`]).
//!
//! Pure: no clock or file access. Tables and times are passed in as values.

mod basis;
mod charge;
mod deal;
pub mod exchange;
mod packed;
mod tariff;

pub use basis::Basis;
pub use charge::{Charge, Role, covering_bundle};
pub use deal::{Bill, Deal};
pub use tariff::{Billed, PLACES, Quote, Tariff, USUAL_MS};
