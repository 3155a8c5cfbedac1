//! The INVITE server transaction (RFC 3261 §17.2.1, RFC 6026 §7.1).

use super::resend::{Retransmission, RetransmitAction};
use super::{Timers, TransactionAction};
use crate::method::Method;
use bytes::Bytes;
use primitives::clock::Instant;

/// One INVITE that came to us.
#[derive(Clone, Debug)]
pub struct ServerInvite {
    state: ServerInviteState,
    timers: Timers,
    reliable: bool,
}

#[derive(Clone, Debug)]
enum ServerInviteState {
    /// No final response yet. A retransmitted INVITE is answered with the last provisional response.
    Proceeding {
        last: Option<Bytes>,
    },
    /// A failure was sent and is not acknowledged: timers G and H.
    Completed(Retransmission),
    /// The ACK of a failure response has arrived. Further ACKs are ignored until timer I fires.
    Confirmed {
        until: Instant,
    },
    /// A 2xx was sent: timer L absorbs INVITE retransmissions. [`super::AnswerRetransmit`] repeats the 2xx.
    Accepted {
        until: Instant,
    },
    Over,
}

impl ServerInvite {
    /// Starts the transaction for a newly received INVITE.
    #[must_use]
    pub fn new(reliable: bool, timers: &Timers) -> Self {
        Self { state: ServerInviteState::Proceeding { last: None }, timers: *timers, reliable }
    }

    /// Handles an INVITE or ACK with the same branch.
    ///
    /// Returns [`TransactionAction::Deliver`] only for the ACK of a 2xx that reuses the INVITE's branch, as some peers
    /// do contrary to RFC 3261 §13.2.2.4.
    pub fn handle_request(&mut self, now: Instant, method: Method) -> TransactionAction {
        match (&mut self.state, method) {
            (ServerInviteState::Proceeding { last: Some(bytes) }, Method::Invite) => {
                TransactionAction::Send(bytes.clone())
            }
            (ServerInviteState::Completed(resend), Method::Invite) => TransactionAction::Send(resend.bytes.clone()),
            (ServerInviteState::Completed(_), Method::Ack) => {
                if self.reliable {
                    return self.end(TransactionAction::Over);
                }
                self.state = ServerInviteState::Confirmed { until: now + self.timers.t4() };
                TransactionAction::Nothing
            }
            (ServerInviteState::Accepted { .. }, Method::Ack) => TransactionAction::Deliver,
            _ => TransactionAction::Nothing,
        }
    }

    /// Sends a response. Returns [`TransactionAction::Send`], or [`TransactionAction::Nothing`] if the state no longer
    /// allows it.
    pub fn respond(&mut self, now: Instant, code: u16, bytes: Bytes) -> TransactionAction {
        match (&mut self.state, code) {
            (ServerInviteState::Proceeding { last }, 100..200) => {
                *last = Some(bytes.clone());
                TransactionAction::Send(bytes)
            }
            (ServerInviteState::Proceeding { .. }, 200..300) => {
                self.state = ServerInviteState::Accepted { until: now + self.timers.give_up() };
                TransactionAction::Send(bytes)
            }
            (ServerInviteState::Proceeding { .. }, 300..700) => {
                // Timer G runs over unreliable transports only, timer H over all.
                let resend = Retransmission::new(now, bytes.clone(), self.reliable, &self.timers, self.timers.t2_ms);
                self.state = ServerInviteState::Completed(resend);
                TransactionAction::Send(bytes)
            }
            (ServerInviteState::Accepted { .. }, 200..300) => TransactionAction::Send(bytes),
            _ => TransactionAction::Nothing,
        }
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            ServerInviteState::Completed(resend) => Some(resend.poll_timeout()),
            ServerInviteState::Confirmed { until } | ServerInviteState::Accepted { until } => Some(*until),
            ServerInviteState::Proceeding { .. } | ServerInviteState::Over => None,
        }
    }

    /// Handles a timer expiry. [`TransactionAction::Timeout`] means that the ACK of a failure never arrived. Safe to
    /// call when nothing is due.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        match &mut self.state {
            ServerInviteState::Completed(resend) => match resend.handle_timeout(now) {
                RetransmitAction::Nothing => TransactionAction::Nothing,
                RetransmitAction::Send(bytes) => TransactionAction::Send(bytes),
                RetransmitAction::GiveUp => self.end(TransactionAction::Timeout),
            },
            ServerInviteState::Confirmed { until } | ServerInviteState::Accepted { until } if now >= *until => {
                self.end(TransactionAction::Over)
            }
            ServerInviteState::Proceeding { .. }
            | ServerInviteState::Confirmed { .. }
            | ServerInviteState::Accepted { .. }
            | ServerInviteState::Over => TransactionAction::Nothing,
        }
    }

    /// Whether no final response was sent yet: a CANCEL still has an effect (RFC 3261 §9.2).
    #[must_use]
    pub fn is_proceeding(&self) -> bool {
        matches!(self.state, ServerInviteState::Proceeding { .. })
    }

    /// Terminates immediately, because the transport failed or the owner no longer needs the transaction.
    pub fn abandon(&mut self) {
        self.state = ServerInviteState::Over;
    }

    fn end(&mut self, action: TransactionAction) -> TransactionAction {
        self.state = ServerInviteState::Over;
        action
    }

    /// Whether the transaction has terminated and can be dropped.
    #[must_use]
    pub fn is_over(&self) -> bool {
        matches!(self.state, ServerInviteState::Over)
    }
}
