//! What is decided by the tables: a prefix index, and the planning of a call's attempts.
//!
//! Pure: no file, no clock, no randomness. Time comes in as [`clock::Wall`], chance as a seed. What is published to the calls is a
//! [`View`], immutable, shared and built beside the path of calls.

mod called;
pub mod index;
pub mod plan;
pub mod quality;
pub mod view;

pub use plan::{Attempt, BillTo, Candidate, Forwarder, Missed, Origin, Plan, Query, Refusal, Target};
pub use quality::Quality;
pub use view::{Sale, Touched, View};
