//! Balances, rates, invoices and fraud control.

pub(crate) mod accounts;
pub(crate) mod closing;
pub(crate) mod credit;
pub(crate) mod decks;
pub(crate) mod fees;
pub(crate) mod fraud;
pub(crate) mod imports;
pub(crate) mod invoices;
pub(crate) mod mail;
pub(crate) mod migration;
pub(crate) mod products;
pub(crate) mod resellers;
pub(crate) mod uploads;
