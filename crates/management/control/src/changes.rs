//! Changes of the tables, and the warnings that precede them.

pub mod advice;
pub mod decks;
pub(crate) mod essential_calls;
mod fee_advice;
pub(crate) mod forecast;
pub(crate) mod invoice_advice;
pub mod numbers;
pub mod operations;
pub(crate) mod rate_terms;
mod resale_advice;
pub mod rows;
pub(crate) mod schedules;
pub mod setup;
