//! Call setup up to the answer: the INVITE to the callee, its responses, forks and redirections, and the responses to
//! the caller.

pub(crate) mod adoption;
pub(crate) mod attempts;
pub(crate) mod blocking;
pub(crate) mod caller_probe;
pub(crate) mod dialling;
pub(crate) mod direct_answer;
pub(crate) mod early_media;
pub(crate) mod emergency;
pub(crate) mod final_response;
pub(crate) mod fork;
mod forwarding;
pub(crate) mod gate;
pub(crate) mod late_offer;
pub(crate) mod lookups;
pub(crate) mod offer;
pub(crate) mod outgoing_invite;
pub(crate) mod pickup;
pub(crate) mod portability;
pub(crate) mod preconditions;
pub(crate) mod provisional;
mod push;
pub(crate) mod redirect;
pub(crate) mod shaken;
pub(crate) mod write_invite;
