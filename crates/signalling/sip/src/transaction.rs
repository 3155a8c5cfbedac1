//! The transactions of RFC 3261 §17 as corrected by RFC 6026, and the two retransmissions that RFC 3261 and RFC 3262
//! assign to the UAS core.
//!
//! Each state machine is owned by a call, which performs the returned [`TransactionAction`] and calls back at the time
//! given by [`ClientInvite::poll_timeout`] and its equivalents. A machine keeps the last bytes it sent only while it
//! may have to retransmit them. It does not match messages; the owner does that by branch and method.

mod answer;
mod client_invite;
mod client_non_invite;
mod hop;
mod resend;
mod server_invite;
mod server_non_invite;
mod timers;

pub use answer::{AnswerRetransmit, ReliableProvisional};
pub use client_invite::ClientInvite;
pub use client_non_invite::ClientNonInvite;
pub use hop::{ack_for, cancel_for};
pub use server_invite::ServerInvite;
pub use server_non_invite::ServerNonInvite;
pub use timers::Timers;

use bytes::Bytes;

/// What the owner of a transaction state machine has to do next.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use = "the machine has already moved on"]
pub enum TransactionAction {
    /// Nothing: the message was a retransmission or arrived in the wrong state.
    Nothing,
    /// Send these bytes to the transaction's destination.
    Send(Bytes),
    /// Process the message that was passed in.
    Deliver,
    /// Send these bytes (the ACK of a failure), then process the response that was passed in.
    SendAndDeliver(Bytes),
    /// The peer never responded (timers B, F, H, 64·T1). The transaction has terminated, and the owner must react.
    Timeout,
    /// The transaction has terminated normally.
    Over,
}

#[cfg(test)]
mod tests;
