//! Transfers (RFC 3515, RFC 5589): by the number of the new party (`blind`), or by another call with it (`attended`).

pub(crate) mod attended;
pub(crate) mod blind;
pub(crate) mod passing;
pub(crate) mod refer;
pub(crate) mod reinvite;
pub(crate) mod subscription;
pub(crate) mod transferor;
