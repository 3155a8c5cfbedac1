//! The manual's procedures for operators.

pub(crate) mod addresses;
pub(crate) mod backups;
pub(crate) mod daily_runbooks;
pub(crate) mod doctor;
pub(crate) mod installation;
pub(crate) mod interventions;
pub(crate) mod runbooks;
pub(crate) mod sites;
