//! In-dialog signalling on both legs (RFC 3261 §12–§15): forwarded requests, locally answered requests, ACK and CANCEL
//! of our own INVITEs, and session timers.

pub(crate) mod abandoned_invite;
pub(crate) mod ack;
pub(crate) mod at_relay;
pub(crate) mod bye;
pub(crate) mod challenge;
pub(crate) mod checked_bye;
pub(crate) mod digits;
pub(crate) mod forward;
pub(crate) mod leave;
pub(crate) mod linked_pause;
pub(crate) mod local;
pub(crate) mod offers;
pub(crate) mod ports;
pub(crate) mod replaces;
pub(crate) mod session_timers;
pub(crate) mod waiting;
