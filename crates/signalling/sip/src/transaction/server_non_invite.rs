//! The non-INVITE server transaction (RFC 3261 §17.2.2).

use super::{Timers, TransactionAction};
use bytes::Bytes;
use primitives::clock::Instant;
use std::time::Duration;

/// One request that came to us, neither INVITE nor ACK.
#[derive(Clone, Debug)]
pub struct ServerNonInvite {
    state: ServerNonInviteState,
    /// Timer J; zero over a reliable transport.
    linger_ms: u32,
}

#[derive(Clone, Debug)]
enum ServerNonInviteState {
    /// Trying or proceeding.
    Open {
        last: Option<Bytes>,
    },
    /// The final response was sent. It is resent for each retransmitted request until timer J fires.
    Completed {
        last: Bytes,
        until: Instant,
    },
    Over,
}

impl ServerNonInvite {
    /// Starts the transaction for a newly received request.
    #[must_use]
    pub fn new(reliable: bool, timers: &Timers) -> Self {
        let linger_ms = if reliable { 0 } else { timers.t1_ms.saturating_mul(64) };
        Self { state: ServerNonInviteState::Open { last: None }, linger_ms }
    }

    /// Handles a retransmission of the request.
    pub fn handle_request(&mut self) -> TransactionAction {
        match &self.state {
            ServerNonInviteState::Open { last: Some(bytes) } | ServerNonInviteState::Completed { last: bytes, .. } => {
                TransactionAction::Send(bytes.clone())
            }
            ServerNonInviteState::Open { last: None } | ServerNonInviteState::Over => TransactionAction::Nothing,
        }
    }

    /// Sends a response. Returns [`TransactionAction::Send`], or [`TransactionAction::Nothing`] if a final response was
    /// already sent.
    pub fn respond(&mut self, now: Instant, code: u16, bytes: Bytes) -> TransactionAction {
        match (&mut self.state, code) {
            (ServerNonInviteState::Open { last }, 100..200) => {
                *last = Some(bytes.clone());
                TransactionAction::Send(bytes)
            }
            (ServerNonInviteState::Open { .. }, 200..700) => {
                self.state = if self.linger_ms == 0 {
                    ServerNonInviteState::Over
                } else {
                    let until = now + Duration::from_millis(u64::from(self.linger_ms));
                    ServerNonInviteState::Completed { last: bytes.clone(), until }
                };
                TransactionAction::Send(bytes)
            }
            _ => TransactionAction::Nothing,
        }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            ServerNonInviteState::Completed { until, .. } => Some(*until),
            ServerNonInviteState::Open { .. } | ServerNonInviteState::Over => None,
        }
    }

    /// Handles a timer expiry. Safe to call when nothing is due.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        match &self.state {
            ServerNonInviteState::Completed { until, .. } if now >= *until => {
                self.state = ServerNonInviteState::Over;
                TransactionAction::Over
            }
            ServerNonInviteState::Open { .. } | ServerNonInviteState::Completed { .. } | ServerNonInviteState::Over => {
                TransactionAction::Nothing
            }
        }
    }

    /// Whether no final response was sent yet.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, ServerNonInviteState::Open { .. })
    }

    /// Terminates immediately, because the transport failed or the owner no longer needs the transaction.
    pub fn abandon(&mut self) {
        self.state = ServerNonInviteState::Over;
    }

    /// Whether the transaction has terminated and can be dropped.
    #[must_use]
    pub fn is_over(&self) -> bool {
        matches!(self.state, ServerNonInviteState::Over)
    }
}
