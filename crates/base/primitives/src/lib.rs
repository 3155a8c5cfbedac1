//! Small value types that every layer shares. Pure: no I/O, clock or randomness.

pub mod backoff;
pub mod clock;
pub mod codec;
pub mod ip;
pub mod secret;
pub mod splitmix;
