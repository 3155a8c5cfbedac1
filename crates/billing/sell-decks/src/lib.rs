//! Works on whole rate decks: derives a sell deck from vendors' decks ([`derive`]), lists a deck's changes for a rate
//! notice ([`changes`]), merges a deck with its bases ([`export`]), and compares vendors ([`compare`]).
//!
//! All four visit the prefixes of their decks in sorted order. Every number has the prices of the longest of these
//! prefixes that it starts with, so a result that is right for each prefix is right for every number.
//!
//! Pure: tables and times are passed in as values. Each function calls `pause` once per prefix, so that its caller can
//! yield the CPU.

mod class;
mod compare;
mod derive;
mod error;
mod export;
mod notice;
mod terms;
mod walk;

pub use compare::{ComparedDestination, ComparisonRequest, DestinationOffer, PriceRange, compare};
pub use derive::{DerivationSettings, DerivedDeck, derive};
pub use error::Error;
pub use export::{ExportPeriod, export};
pub use notice::{RateChangeKind, RateNoticeLine, changes};
pub use rust_decimal::Decimal;
pub use terms::{PriceTerms, is_increase};
