//! Shares the DIDs that expect an emergency callback, because the callback may arrive at any node.
//!
//! Emergency calls are rare, so every node regularly sends its whole list to all others. The list thereby survives the
//! loss of any node, and reaches a node that has restarted.

use super::{Cluster, WireFormat};
use ::call::{EmergencyCallbacks, EmergencyCaller};
use mesh::MessageKind;
use primitives::clock::Instant;
use proto::EmergencyCallback;

use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The first inter-node protocol version that supports the list.
const EMERGENCY_CALLBACKS_PROTOCOL: u32 = 12;
/// The interval at which a list that is not empty is sent.
const EMERGENCY_CALLBACKS_SYNC_INTERVAL: Duration = Duration::from_secs(5);

/// DIDs, each with the seconds that are left.
#[derive(Clone, Serialize, Deserialize)]
struct EmergencyCallbacksMessage(Vec<(EmergencyCaller, u32)>);

impl WireFormat for EmergencyCallbacksMessage {
    type Protobuf = proto::EmergencyCallbacks;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        let callbacks = self.0.into_iter().map(|(EmergencyCaller { number, party, device }, remaining_seconds)| {
            EmergencyCallback {
                number: number.to_string(),
                party,
                device: device.map(|it| it.to_string()).unwrap_or_default(),
                remaining_seconds,
            }
        });
        proto::EmergencyCallbacks { callbacks: callbacks.collect() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        let list = message.callbacks.into_iter().map(|it| {
            Some((
                EmergencyCaller { number: it.number.parse().ok()?, party: it.party, device: it.device.parse().ok() },
                it.remaining_seconds,
            ))
        });
        list.collect::<Option<_>>().map(Self)
    }
}

/// This node's list.
#[derive(Default)]
pub(crate) struct SharedEmergencyCallbacks {
    pub(crate) list: Arc<EmergencyCallbacks>,
    next_round: parking_lot::Mutex<Instant>,
}

impl SharedEmergencyCallbacks {
    /// Adds a DID here and on the other nodes.
    pub(crate) fn expect_callback(&self, cluster: &Cluster, now: Instant, caller: EmergencyCaller, period: Duration) {
        count_dropped(self.list.expect_callbacks(now, [(caller.clone(), period)]));
        send_list(cluster, &[(caller, period)]);
    }

    /// Sends the whole list if that is due.
    pub(crate) fn send_list_if_due(&self, cluster: &Cluster) {
        let now = supervise::now().mono;
        let mut next_round = self.next_round.lock();
        if now >= *next_round {
            *next_round = now + EMERGENCY_CALLBACKS_SYNC_INTERVAL;
            send_list(cluster, &self.list.list_expected_callers(now));
        }
    }

    /// Merges another node's list; `false` if it cannot be decoded.
    pub(crate) fn receive_list(&self, message: &[u8]) -> bool {
        let Some(EmergencyCallbacksMessage(list)) = EmergencyCallbacksMessage::decode(message) else { return false };
        let list = list.into_iter().map(|(caller, seconds)| (caller, Duration::from_secs(seconds.into())));
        count_dropped(self.list.expect_callbacks(supervise::now().mono, list));
        true
    }
}

fn send_list(cluster: &Cluster, list: &[(EmergencyCaller, Duration)]) {
    if list.is_empty() {
        return;
    }
    // One second less makes up for the time in transit, so that nodes do not keep extending each other's periods.
    let seconds = |left: &Duration| u32::try_from(left.as_secs().saturating_sub(1)).unwrap_or(u32::MAX);
    let message =
        EmergencyCallbacksMessage(list.iter().map(|(caller, left)| (caller.clone(), seconds(left))).collect());
    let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
    for peer in peers.iter().filter(|peer| peer.is_up() && peer.protocol >= EMERGENCY_CALLBACKS_PROTOCOL) {
        cluster.send_to_node(peer.id, MessageKind::Callbacks, message.clone());
    }
}

fn count_dropped(dropped: u64) {
    if dropped > 0 {
        metrics::counter!("tandem_queue_full_total", "queue" => "callbacks").increment(dropped);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<EmergencyCallbacksMessage>(&[b"\x01\x01\x0c+14155550100\x09"]);
    }
}
