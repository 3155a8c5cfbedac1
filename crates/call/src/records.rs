//! Call records ([`crate::record`]): who is charged for an attempt and for the call, whether that one has the money, and what
//! counts as what for the metrics.

pub(crate) mod answered;
pub(crate) mod charging;
pub(crate) mod meter;
pub(crate) mod paying;
