//! Produces CDRs ([`crate::record`]): the paying account of each attempt and of the call, credit control, and metrics
//! events.

pub(crate) mod answered;
pub(crate) mod audio;
pub(crate) mod audio_presence;
pub(crate) mod charging;
pub(crate) mod credit_control;
mod diagnosis;
mod extra_rows;
pub(crate) mod incoming;
pub(crate) mod linked_calls;
pub(crate) mod meter;
