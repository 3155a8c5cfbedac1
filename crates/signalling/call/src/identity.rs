//! Caller identity: authentication by address or digest, caller ID policy, and the format of numbers and addresses for
//! each peer.

pub(crate) mod asserted;
pub(crate) mod authentication;
pub(crate) mod numbers;
pub(crate) mod rejected;
pub(crate) mod source;
