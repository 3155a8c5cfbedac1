//! The INVITE client transaction (RFC 3261 §17.1.1, RFC 6026 §7.2).

use super::resend::{Retransmission, RetransmitAction};
use super::{Timers, TransactionAction, ack_for, cancel_for};
use crate::message::Message;
use bytes::Bytes;
use primitives::clock::Instant;
use std::time::Duration;

/// One INVITE that we sent.
#[derive(Clone, Debug)]
pub struct ClientInvite {
    state: ClientInviteState,
    timers: Timers,
    reliable: bool,
}

#[derive(Clone, Debug)]
enum ClientInviteState {
    /// No response yet: timers A and B.
    Calling(Retransmission),
    /// A provisional response arrived. The request is kept for ACK and CANCEL; `give_up` is set once we cancel.
    Proceeding {
        request: Bytes,
        give_up: Option<Instant>,
    },
    /// A failure response arrived. Timer D runs, and the ACK is kept for retransmissions.
    Completed {
        ack: Bytes,
        until: Instant,
    },
    /// A 2xx arrived. Timer M runs, for its retransmissions and for 2xx responses of other forks.
    Accepted {
        until: Instant,
    },
    Over,
}

impl ClientInvite {
    /// Starts the transaction for an INVITE that is sent now.
    #[must_use]
    pub fn new(now: Instant, request: Bytes, reliable: bool, timers: &Timers) -> Self {
        // Timer A doubles without a cap until timer B fires.
        let state = ClientInviteState::Calling(Retransmission::new(now, request, reliable, timers, u32::MAX));
        Self { state, timers: *timers, reliable }
    }

    /// Extends timer B (RFC 3261 §17.1.1.2), for a peer that is expected to reconnect.
    pub fn prolong(&mut self, by: Duration) {
        if let ClientInviteState::Calling(resend) = &mut self.state {
            resend.prolong(by);
        }
    }

    /// Handles a response with our branch and CSeq method INVITE.
    ///
    /// Failures are acknowledged here ([`TransactionAction::SendAndDeliver`]); the ACK of a 2xx belongs to the dialog.
    /// A 2xx in the accepted state is delivered again, because it is either a retransmission that needs another ACK or
    /// comes from another fork.
    pub fn handle_response(&mut self, now: Instant, response: &Message) -> TransactionAction {
        let code = response.code().unwrap_or(0);
        match &mut self.state {
            ClientInviteState::Calling(resend) => {
                let request = resend.bytes.clone();
                self.advance(now, code, request, None, response)
            }
            ClientInviteState::Proceeding { request, give_up } => {
                let (request, give_up) = (request.clone(), *give_up);
                self.advance(now, code, request, give_up, response)
            }
            ClientInviteState::Completed { ack, .. } if code >= 300 => TransactionAction::Send(ack.clone()),
            ClientInviteState::Accepted { .. } if (200..300).contains(&code) => TransactionAction::Deliver,
            ClientInviteState::Completed { .. } | ClientInviteState::Accepted { .. } | ClientInviteState::Over => {
                TransactionAction::Nothing
            }
        }
    }

    fn advance(
        &mut self,
        now: Instant,
        code: u16,
        request: Bytes,
        give_up: Option<Instant>,
        response: &Message,
    ) -> TransactionAction {
        match code {
            100..200 => {
                self.state = ClientInviteState::Proceeding { request, give_up };
                TransactionAction::Deliver
            }
            200..300 => {
                self.state = ClientInviteState::Accepted { until: now + self.timers.give_up() };
                TransactionAction::Deliver
            }
            300..700 => {
                let Ok(request) = Message::parse(request) else {
                    self.state = ClientInviteState::Over;
                    return TransactionAction::Deliver;
                };
                let ack = ack_for(&request, response);
                // Over a reliable transport timer D is zero: nothing will be retransmitted to us.
                self.state = if self.reliable {
                    ClientInviteState::Over
                } else {
                    ClientInviteState::Completed { ack: ack.clone(), until: now + self.timers.d() }
                };
                TransactionAction::SendAndDeliver(ack)
            }
            _ => TransactionAction::Nothing,
        }
    }

    /// Builds the CANCEL, which goes out in a [`super::ClientNonInvite`] of its own, to where the INVITE went.
    ///
    /// `None` before the first provisional response (RFC 3261 §9.1: the caller waits for it) and after the final one.
    /// Once cancelled, the machine waits 64·T1 for the final response and then ends with
    /// [`TransactionAction::Timeout`].
    #[must_use]
    pub fn cancel(&mut self, now: Instant, reason: Option<&str>) -> Option<Bytes> {
        let until = now + self.timers.give_up();
        let ClientInviteState::Proceeding { request, give_up } = &mut self.state else { return None };
        let cancel = cancel_for(&Message::parse(request.clone()).ok()?, reason);
        give_up.get_or_insert(until);
        Some(cancel)
    }

    /// Whether a provisional response came and no final one: CANCEL may go out.
    #[must_use]
    pub fn is_proceeding(&self) -> bool {
        matches!(self.state, ClientInviteState::Proceeding { .. })
    }

    /// Whether no response at all came yet.
    #[must_use]
    pub fn is_calling(&self) -> bool {
        matches!(self.state, ClientInviteState::Calling(_))
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.state {
            ClientInviteState::Calling(resend) => Some(resend.poll_timeout()),
            ClientInviteState::Proceeding { give_up, .. } => *give_up,
            ClientInviteState::Completed { until, .. } | ClientInviteState::Accepted { until } => Some(*until),
            ClientInviteState::Over => None,
        }
    }

    /// Handles a timer expiry. Safe to call when nothing is due.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        match &mut self.state {
            ClientInviteState::Calling(resend) => match resend.handle_timeout(now) {
                RetransmitAction::Nothing => TransactionAction::Nothing,
                RetransmitAction::Send(bytes) => TransactionAction::Send(bytes),
                RetransmitAction::GiveUp => self.end(TransactionAction::Timeout),
            },
            ClientInviteState::Proceeding { give_up: Some(until), .. } if now >= *until => {
                self.end(TransactionAction::Timeout)
            }
            ClientInviteState::Completed { until, .. } | ClientInviteState::Accepted { until } if now >= *until => {
                self.end(TransactionAction::Over)
            }
            ClientInviteState::Proceeding { .. }
            | ClientInviteState::Completed { .. }
            | ClientInviteState::Accepted { .. }
            | ClientInviteState::Over => TransactionAction::Nothing,
        }
    }

    /// Terminates immediately, because the transport failed or the owner no longer needs the transaction.
    pub fn abandon(&mut self) {
        self.state = ClientInviteState::Over;
    }

    fn end(&mut self, action: TransactionAction) -> TransactionAction {
        self.state = ClientInviteState::Over;
        action
    }

    /// Whether the transaction has terminated and can be dropped.
    #[must_use]
    pub fn is_over(&self) -> bool {
        matches!(self.state, ClientInviteState::Over)
    }
}
