//! Accounts, payments, fees and fraud incidents.

pub mod accounts;
pub(crate) mod credit_forecast;
pub mod exposure;
pub(crate) mod fees;
pub mod incidents;
pub mod ledger_entries;
pub mod payments;
pub(crate) mod rates;
pub(crate) mod vendors;
