//! Tracks requests sent on a connection since the peer last sent anything. A stale firewall or hung peer accepts bytes
//! without replying, where a new connection would work.

use super::{DeliveryFailureToken, IncomingMessageHandler};
use parking_lot::Mutex;
use sip::TlsFault;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum senders to notify of a failure. The rest rely on their own timers.
const MAX_SENDERS_NOTIFIED_OF_FAILURE: usize = 64;

/// The unanswered requests of one connection.
pub(super) struct SilentConnectionMonitor {
    /// The request timeout (timers B and F, RFC 3261 §17.1), after which the connection also counts as dead.
    limit: Duration,
    asked: Mutex<UnansweredRequests>,
}

#[derive(Default)]
struct UnansweredRequests {
    since: Option<Instant>,
    senders: Vec<DeliveryFailureToken>,
}

impl SilentConnectionMonitor {
    pub(super) fn new(limit: Duration) -> Self {
        Self { limit, asked: Mutex::default() }
    }

    /// Records an outgoing message.
    pub(super) fn asks(&self, bytes: &[u8], sender: Option<DeliveryFailureToken>) {
        // Responses and ACKs get no reply.
        if bytes.starts_with(b"SIP/2.0 ") || bytes.starts_with(b"ACK ") {
            return;
        }
        let mut asked = self.asked.lock();
        asked.since.get_or_insert_with(Instant::now);
        if asked.senders.len() < MAX_SENDERS_NOTIFIED_OF_FAILURE {
            asked.senders.extend(sender);
        }
    }

    /// Records that the peer sent data, which ends the silence.
    pub(super) fn is_broken(&self) {
        let mut asked = self.asked.lock();
        if asked.since.take().is_some() {
            asked.senders.clear();
        }
    }

    /// Whether the peer has been silent for the whole request timeout.
    pub(super) fn is_final(&self) -> bool {
        self.asked.lock().since.is_some_and(|since| since.elapsed() >= self.limit)
    }

    /// Notifies the senders of unanswered requests that the connection failed, so that they can fail over.
    pub(super) fn fail(&self, inbox: &dyn IncomingMessageHandler, tls: Option<TlsFault>) {
        let senders = std::mem::take(&mut self.asked.lock().senders);
        senders.into_iter().for_each(|sender| inbox.unreachable(sender, tls));
    }
}
