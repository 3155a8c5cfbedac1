//! The SIP client of test calls and of the readiness test, and the checks that judge their measurements.
//!
//! A node uses it against its own listener to test a trunk. `tandem readiness` uses it at a customer's site.

mod agent;
mod audio;
pub mod checks;
mod digits;
mod message;
mod nat;
pub mod readiness;
mod reception;

pub use agent::{Agent, DigestCredentials, Leg, Outcome, Script};
pub use audio::Measurements;
