//! Accepts each digest response for one request only (RFC 7616 §5.5).
//!
//! The response covers the nonce and the nonce count, so this also works for clients that send no count (RFC 2069).

use super::generations::GenerationalTable;
use super::{AuthMonitorOutput, ClusterAuthEvent, hash};
use primitives::clock::{Instant, Now, Wall};
use serde::{Deserialize, Serialize};
use sip::digest::Credentials;
use std::time::Duration;

/// The most digest responses remembered per generation of the replay table. When a response is forgotten, all nonces as
/// old as its own become stale.
const REPLAY_GENERATION_CAPACITY: usize = 400_000;
const REPLAY_GENERATION_PERIOD: Duration = Duration::from_secs(3600);
/// How long the same request may be retransmitted: 64 × T1 (RFC 3261 §17.1.2.2), and a margin for queues.
const RETRANSMISSION_WINDOW: Duration = Duration::from_secs(40);

/// A record that a digest response was used for a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DigestUsage {
    /// A hash of the response.
    pub response: u64,
    /// A hash of the request and its source address.
    pub request: u64,
    /// When the nonce was issued, in seconds since 1970.
    pub issued: u64,
}

#[derive(Debug, Default)]
struct ReplayEntry {
    request: u64,
    issued: u64,
    at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct ReplayGuard {
    used: GenerationalTable<ReplayEntry, REPLAY_GENERATION_CAPACITY>,
    /// Nonces issued before this Unix second may have uses that this node no longer knows.
    horizon: u64,
}

impl ReplayGuard {
    pub(super) fn since(start: Wall) -> Self {
        Self { horizon: start.0 / 1_000, ..Self::default() }
    }

    /// Whether valid credentials may be used for `request`. If so, records the use.
    pub(super) fn admit(
        &mut self,
        now: Now,
        credentials: &Credentials<'_>,
        request: u64,
        output: &mut AuthMonitorOutput,
    ) -> bool {
        // If the clock was set back, even new nonces would otherwise be too old.
        self.horizon = self.horizon.min(now.wall.0 / 1_000);
        let response = hash(&[credentials.response.to_ascii_lowercase().as_bytes()]);
        if let Some(first) = self.used.get(response) {
            let is_retransmission = first.request == request && now.mono.since(first.at) < RETRANSMISSION_WINDOW;
            output.replays += u64::from(!is_retransmission);
            return is_retransmission;
        }
        let Some(issued) = credentials.issued().filter(|issued| *issued >= self.horizon) else { return false };
        let used = DigestUsage { response, request, issued };
        self.record(now.mono, used);
        output.send(ClusterAuthEvent::Used(used));
        true
    }

    pub(super) fn record(&mut self, now: Instant, DigestUsage { response, request, issued }: DigestUsage) {
        let forgotten =
            self.used.insert(now, REPLAY_GENERATION_PERIOD, response, ReplayEntry { request, issued, at: now });
        let newest = forgotten.iter().flat_map(|entries| entries.values()).map(|entry| entry.issued).max();
        self.horizon = self.horizon.max(newest.map_or(0, |issued| issued.saturating_add(1)));
    }
}
