//! Call transfer (RFC 3515, RFC 5589): to a number (`blind`), to the party of another call (`attended`), or by the
//! switch itself after a menu (`onward`).

pub(crate) mod attended;
pub(crate) mod blind;
pub(crate) mod codecs;
pub(crate) mod onward;
pub(crate) mod pass_through;
pub(crate) mod progress;
pub(crate) mod refer;
pub(crate) mod refused;
pub(crate) mod reinvite;
pub(crate) mod transferor;
