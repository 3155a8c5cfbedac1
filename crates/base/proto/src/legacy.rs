//! The envelopes in which older nodes send and expect messages. None of them may change.
//!
//! Each wraps the serde form of a type that belongs to the sending crate.
//!
//! | envelope | messages | replaced in protocol |
//! |---|---|---|
//! | [`binary`] | Between actors, and between CDR logs | 14 |
//! | [`query`] | Queries | 14 |
//! | [`history`] | Requests of the CDR history, within a query | 14 |
//! | [`frame`] | Raft's appends, votes and snapshots | 14 |
//! | [`frame`] | Leadership transfers, and requests to the leader | 16 |

pub mod binary;
pub mod frame;
pub mod history;
pub mod query;
#[cfg(test)]
mod tests;
