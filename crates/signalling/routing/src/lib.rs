//! Routing decisions from the tables: a prefix index, and the planning of a call's attempts.
//!
//! Pure: no file access, clock or randomness. Time is passed in as [`primitives::clock::Wall`], and randomness as a
//! seed. Calls read an immutable, shared [`View`], which is built off the call path.

mod called;
mod caller_id;
mod exhausted_vendors;
pub mod health;
pub mod index;
pub mod plan;
pub mod quality;
pub mod view;
pub mod volumes;

pub use caller_id::CallerId;
pub use exhausted_vendors::ExhaustedVendors;
pub use plan::{
    AnsweredMenuOrStreamLeg, Attempt, AttemptDetails, AttemptTarget, BillTo, CallOrigin, Candidate, ExternalCallHints,
    ForwardingNumber, MissedCallReason, PlannedAttempts, Query, Refusal, RingGroupMember,
};
pub use quality::CarrierRuntimeState;
pub use view::{CallRatingInputs, IndexRebuildScope, View};
