//! The non-INVITE client transaction (RFC 3261 §17.1.2).

use super::resend::{Retransmission, RetransmitAction};
use super::{Timers, TransactionAction};
use bytes::Bytes;
use primitives::clock::Instant;
use std::time::Duration;

/// One request that we sent, neither INVITE nor ACK.
#[derive(Clone, Debug)]
pub struct ClientNonInvite {
    state: ClientNonInviteState,
    t4_ms: u32,
    reliable: bool,
}

#[derive(Clone, Debug)]
enum ClientNonInviteState {
    /// No final response yet (the Trying and Proceeding states): timers E and F run.
    Waiting(Retransmission),
    /// The final response has arrived. Its retransmissions are ignored until timer K fires.
    Completed {
        until: Instant,
    },
    Over,
}

impl ClientNonInvite {
    /// Starts the transaction for a request that is sent now.
    #[must_use]
    pub fn new(now: Instant, request: Bytes, reliable: bool, timers: &Timers) -> Self {
        let state = ClientNonInviteState::Waiting(Retransmission::new(now, request, reliable, timers, timers.t2_ms));
        Self { state, t4_ms: timers.t4_ms, reliable }
    }

    /// Times out earlier than RFC 3261 §17.1.2.2 specifies, so that an upstream party with the same timeout gets a
    /// response first.
    pub fn hurry(&mut self, by: Duration) {
        if let ClientNonInviteState::Waiting(resend) = &mut self.state {
            resend.hurry(by);
        }
    }

    /// Extends timer F (RFC 3261 §17.1.2.2), for a peer that is expected to reconnect.
    pub fn prolong(&mut self, by: Duration) {
        if let ClientNonInviteState::Waiting(resend) = &mut self.state {
            resend.prolong(by);
        }
    }

    /// Handles a response with our branch and method.
    pub fn handle_response(&mut self, now: Instant, code: u16) -> TransactionAction {
        match (&mut self.state, code) {
            (ClientNonInviteState::Waiting(resend), 100..200) => {
                resend.slow_down();
                TransactionAction::Deliver
            }
            (ClientNonInviteState::Waiting(_), 200..700) => {
                self.state = if self.reliable {
                    ClientNonInviteState::Over
                } else {
                    ClientNonInviteState::Completed { until: now + Duration::from_millis(u64::from(self.t4_ms)) }
                };
                TransactionAction::Deliver
            }
            _ => TransactionAction::Nothing,
        }
    }

    /// The request, until its final response.
    #[must_use]
    pub fn request(&self) -> Option<&Bytes> {
        match &self.state {
            ClientNonInviteState::Waiting(resend) => Some(&resend.bytes),
            ClientNonInviteState::Completed { .. } | ClientNonInviteState::Over => None,
        }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            ClientNonInviteState::Waiting(resend) => Some(resend.poll_timeout()),
            ClientNonInviteState::Completed { until } => Some(*until),
            ClientNonInviteState::Over => None,
        }
    }

    /// Handles a timer expiry. Safe to call when nothing is due.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        match &mut self.state {
            ClientNonInviteState::Waiting(resend) => match resend.handle_timeout(now) {
                RetransmitAction::Nothing => TransactionAction::Nothing,
                RetransmitAction::Send(bytes) => TransactionAction::Send(bytes),
                RetransmitAction::GiveUp => self.end(TransactionAction::Timeout),
            },
            ClientNonInviteState::Completed { until } if now >= *until => self.end(TransactionAction::Over),
            ClientNonInviteState::Completed { .. } | ClientNonInviteState::Over => TransactionAction::Nothing,
        }
    }

    /// Terminates immediately, because the transport failed or the owner no longer needs the transaction.
    pub fn abandon(&mut self) {
        self.state = ClientNonInviteState::Over;
    }

    fn end(&mut self, action: TransactionAction) -> TransactionAction {
        self.state = ClientNonInviteState::Over;
        action
    }

    /// Whether the final response has arrived, or the transaction has terminated.
    #[must_use]
    pub fn is_answered(&self) -> bool {
        !matches!(self.state, ClientNonInviteState::Waiting(_))
    }

    /// Whether the transaction has terminated and can be dropped.
    #[must_use]
    pub fn is_over(&self) -> bool {
        matches!(self.state, ClientNonInviteState::Over)
    }
}
