//! A node's lease: the right to serve the shards that it owns, for up to a second at a time.
//!
//! A node renews it with the Raft leader every 200 ms. The [`LeaseRenewalMachine`] counts from when it *sent* the
//! request, and the [`LeaseGrantor`] from when it *granted* it, which is later. So the holder stops first, whatever the
//! network delay. A grant names the cluster version that the leader knew and is valid only once the holder's view is as
//! new, so no node acts for long on shards that it has lost without knowing.
//!
//! The holder requests a duration that suits the delays of its recent renewals, and the grant confirms it.
//!
//! Only instants are compared. A process that was paused finds its lease expired on waking, provided that its clock
//! kept running.

mod grantor;
mod holder;
#[cfg(test)]
mod tests;

pub use grantor::{LeaseDenialReason, LeaseGrantor, LeaseResponse};
pub use holder::{Effect, LeaseRenewalInput, LeaseRenewalMachine};
