//! Calls, registrations and limits across nodes.

pub(crate) mod bans;
pub(crate) mod calls;
pub(crate) mod carrier_registration;
pub(crate) mod dialog;
pub(crate) mod flows;
pub(crate) mod ladder;
pub(crate) mod limits;
pub(crate) mod lookups;
pub(crate) mod overload;
pub(crate) mod phones;
pub(crate) mod presence;
pub(crate) mod sold_limits;
pub(crate) mod traces;
