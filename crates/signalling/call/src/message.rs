//! Forwarding of message contents between legs: headers, with topology hiding, and bodies.

pub(crate) mod body;
pub(crate) mod headers;
pub(crate) mod pidf;
pub(crate) mod topology_hiding;
