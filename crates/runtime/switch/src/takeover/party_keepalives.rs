//! Keeps the SIP flows of the parties behind NAT open during their calls.
//!
//! The registrar's keepalives follow a phone's registration, which may move to another node while the call stays here.

use super::Takeover;
use parking_lot::Mutex;
use primitives::clock::Instant;
use rustc_hash::FxHashSet;
use sip::Transport;
use std::sync::Arc;
use std::time::Duration;

/// NATs may drop a mapping after 30 seconds.
const PARTY_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(25);
/// A keepalive is sent three times within this time, unless it is answered.
const PARTY_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The calls between two pauses, which spread the keepalives out.
const PARTY_KEEPALIVE_CALLS_PER_BATCH: usize = 256;
const PARTY_KEEPALIVE_BATCH_PAUSE: Duration = Duration::from_millis(5);

/// When the last round of keepalives began.
#[derive(Default)]
pub(super) struct PartyKeepalives(Mutex<Option<Instant>>);

impl Takeover {
    /// Starts a round of keepalives if one is due.
    pub(super) fn start_party_keepalives_if_due(self: &Arc<Self>, now: Instant) {
        let mut last_round = self.party_keepalives.0.lock();
        if now.since(*last_round.get_or_insert(now)) < PARTY_KEEPALIVE_INTERVAL {
            return;
        }
        *last_round = Some(now);
        let takeover = Arc::clone(self);
        supervise::spawn(async move {
            supervise::catch_panic("takeover", takeover.send_party_keepalives()).await;
        });
    }

    async fn send_party_keepalives(&self) {
        let mut flows = FxHashSet::default();
        for batch in self.calls.list_calls().chunks(PARTY_KEEPALIVE_CALLS_PER_BATCH) {
            let mut parties = Vec::new();
            for (_, entry) in batch {
                if let Some(call) = entry.slot.lock_for_turn().call()
                    && call.is_answered()
                {
                    parties.extend(call.parties_to_reach_on_takeover(&self.contexts.locals));
                }
            }
            for party in parties {
                let is_needed = party.is_tied && party.flow.transport == Transport::Udp && flows.insert(party.flow);
                if !is_needed {
                    continue;
                }
                let effects = Arc::clone(&self.effects);
                supervise::spawn(async move {
                    let ping = effects.probes.ping_party(&party.contact, party.flow);
                    let _ = tokio::time::timeout(PARTY_KEEPALIVE_TIMEOUT, ping).await;
                });
            }
            tokio::time::sleep(PARTY_KEEPALIVE_BATCH_PAUSE).await;
        }
    }
}
