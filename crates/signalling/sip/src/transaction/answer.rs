//! Retransmissions by the UAS core: a 2xx until its ACK (RFC 3261 §13.3.1.4), and a reliable provisional response until
//! its PRACK (RFC 3262 §3). Both also apply to reliable transports, since a later hop may be unreliable.

use super::resend::{Retransmission, RetransmitAction};
use super::{Timers, TransactionAction};
use crate::header::{CSeq, RAck};
use bytes::Bytes;
use primitives::clock::Instant;

/// Retransmits a 2xx to an INVITE until its ACK arrives.
#[derive(Clone, Debug)]
pub struct AnswerRetransmit {
    cseq: u32,
    resend: Option<Retransmission>,
}

impl AnswerRetransmit {
    /// Starts the retransmission timer for a 2xx, sent now, to the INVITE with CSeq `cseq`.
    #[must_use]
    pub fn new(now: Instant, response: Bytes, cseq: u32, timers: &Timers) -> Self {
        Self { cseq, resend: Some(Retransmission::new(now, response, false, timers, timers.t2_ms)) }
    }

    /// The 2xx, until its ACK arrives or the retransmissions end.
    #[must_use]
    pub fn response(&self) -> Option<&Bytes> {
        self.resend.as_ref().map(|resend| &resend.bytes)
    }

    /// Handles an in-dialog ACK and returns whether it is the first for this 2xx.
    pub fn acknowledge(&mut self, cseq: u32) -> bool {
        cseq == self.cseq && self.resend.take().is_some()
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.resend.as_ref().map(Retransmission::poll_timeout)
    }

    /// Handles a timer expiry. Returns [`TransactionAction::Timeout`] after 64·T1 without ACK; the dialog is then
    /// established and must be ended with BYE.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        expire(&mut self.resend, now)
    }

    /// Whether the ACK came or we gave up.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.resend.is_none()
    }
}

/// A provisional response with `RSeq` that waits for its PRACK. Only one may wait at a time in a dialog.
#[derive(Clone, Debug)]
pub struct ReliableProvisional {
    rseq: u32,
    cseq: CSeq,
    resend: Option<Retransmission>,
}

impl ReliableProvisional {
    /// Starts the retransmission timer for a response, sent now, with `RSeq: rseq` to the request with `cseq`.
    #[must_use]
    pub fn new(now: Instant, response: Bytes, rseq: u32, cseq: CSeq, timers: &Timers) -> Self {
        // RFC 3262 §3 sets no cap on the interval.
        Self { rseq, cseq, resend: Some(Retransmission::new(now, response, false, timers, u32::MAX)) }
    }

    /// The response's RSeq; the next one in the transaction is one higher.
    #[must_use]
    pub const fn rseq(&self) -> u32 {
        self.rseq
    }

    /// Handles a PRACK and returns whether it acknowledges this response. If not, the PRACK gets a 481.
    pub fn acknowledge(&mut self, rack: &RAck) -> bool {
        rack.rseq == self.rseq && rack.cseq == self.cseq && self.resend.take().is_some()
    }

    /// When [`Self::handle_timeout`] is due.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.resend.as_ref().map(Retransmission::poll_timeout)
    }

    /// Handles a timer expiry. Returns [`TransactionAction::Timeout`] after 64·T1 without PRACK; the INVITE is then
    /// rejected with a 5xx.
    pub fn handle_timeout(&mut self, now: Instant) -> TransactionAction {
        expire(&mut self.resend, now)
    }

    /// Whether the PRACK came or we gave up.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.resend.is_none()
    }
}

fn expire(resend: &mut Option<Retransmission>, now: Instant) -> TransactionAction {
    match resend.as_mut().map(|resend| resend.handle_timeout(now)) {
        Some(RetransmitAction::Send(bytes)) => TransactionAction::Send(bytes),
        Some(RetransmitAction::GiveUp) => {
            *resend = None;
            TransactionAction::Timeout
        }
        Some(RetransmitAction::Nothing) | None => TransactionAction::Nothing,
    }
}
