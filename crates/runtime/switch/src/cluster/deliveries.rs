//! Which callers were recently delivered to which customers, so that a PBX can forward a call with the original caller
//! ID.
//!
//! Each node remembers its own deliveries. A PBX may forward through any node, which then queries the others.

use crate::cluster::{Cluster, WireFormat};
use ::call::effect::DeliveredCallerId;
use mesh::{MessageKind, ReplySender};
use parking_lot::Mutex;
use primitives::clock::Instant;
use proto::BodyEncoding;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a call that was delivered to a customer's PBX is remembered at least, so that the PBX may forward it. This
/// covers an IVR menu and a ring timeout. The call is forgotten after twice this time at the latest.
const DELIVERED_CALLER_RETENTION: Duration = Duration::from_secs(300);
/// The most delivered calls remembered per time window. Beyond that they are forgotten sooner.
const MAX_DELIVERED_CALLERS_PER_WINDOW: usize = 100_000;
/// How long a forwarded call waits for other nodes to confirm its original caller ID before it proceeds with the
/// trunk's default caller ID.
const DELIVERED_CALLER_QUERY_TIMEOUT: Duration = Duration::from_millis(500);
/// The first inter-node protocol version that supports the query for delivered calls.
const DELIVERED_CALLERS_PROTOCOL: u32 = 8;

/// The calls that this node recently delivered to customers, by caller ID and account.
#[derive(Default)]
pub(crate) struct DeliveredCallerIds(Mutex<DeliveredCallerWindows>);

#[derive(Default)]
struct DeliveredCallerWindows {
    started: Instant,
    current: HashSet<DeliveredCallerId>,
    previous: HashSet<DeliveredCallerId>,
}

impl DeliveredCallerWindows {
    fn expire_old_window(&mut self, now: Instant) {
        let age = now.since(self.started);
        if age >= 2 * DELIVERED_CALLER_RETENTION {
            *self = Self { started: now, ..Self::default() };
        } else if age >= DELIVERED_CALLER_RETENTION {
            self.rotate_windows(self.started + DELIVERED_CALLER_RETENTION);
        }
    }

    fn rotate_windows(&mut self, started: Instant) {
        self.previous = std::mem::take(&mut self.current);
        self.started = started;
    }
}

impl DeliveredCallerIds {
    pub(crate) fn remember_delivery(&self, now: Instant, delivery: DeliveredCallerId) {
        let mut generations = self.0.lock();
        generations.expire_old_window(now);
        if generations.current.len() >= MAX_DELIVERED_CALLERS_PER_WINDOW {
            metrics::counter!("tandem_queue_full_total", "queue" => "deliveries").increment(1);
            generations.rotate_windows(now);
        }
        generations.current.insert(delivery);
    }

    pub(crate) fn contains(&self, now: Instant, delivery: &DeliveredCallerId) -> bool {
        let mut generations = self.0.lock();
        generations.expire_old_window(now);
        generations.current.contains(delivery) || generations.previous.contains(delivery)
    }

    /// Answers another node's query whether this node recently delivered a caller to an account; `false` if the query
    /// cannot be decoded.
    pub(crate) fn answer_query(&self, query: &[u8], reply: Option<ReplySender>) -> bool {
        let (Some(delivery), Some(reply)) = (DeliveredCallerId::decode(query), reply) else { return false };
        reply.send(
            DeliveredCallerReply(self.contains(supervise::now().mono, &delivery)).encode(BodyEncoding::of(query)),
        );
        true
    }
}

/// Whether any other node recently delivered a call from this caller to this account.
pub(crate) async fn query_peers(cluster: Arc<Cluster>, delivery: &DeliveredCallerId) -> bool {
    let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
    let mut queries = JoinSet::new();
    for peer in peers.iter().filter(|peer| peer.is_up() && peer.protocol >= DELIVERED_CALLERS_PROTOCOL) {
        let cluster = Arc::clone(&cluster);
        let query = delivery.clone();
        let node = peer.id;
        queries.spawn(
            async move { cluster.ask_node(node, MessageKind::Call, query, DELIVERED_CALLER_QUERY_TIMEOUT).await },
        );
    }
    while let Some(answer) = queries.join_next().await {
        if let Some(DeliveredCallerReply(true)) =
            answer.ok().flatten().and_then(|answer| DeliveredCallerReply::decode(&answer))
        {
            return true;
        }
    }
    false
}

impl WireFormat for DeliveredCallerId {
    type Protobuf = proto::FindDeliveredCall;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::FindDeliveredCall { account: self.account.to_string(), caller: self.caller.to_string() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { account: message.account.into(), caller: message.caller.parse().ok()? })
    }
}

/// The answer to a query.
#[derive(Serialize, Deserialize)]
struct DeliveredCallerReply(bool);

impl WireFormat for DeliveredCallerReply {
    type Protobuf = proto::DeliveredCall;

    fn has_legacy_form(&self) -> bool {
        true
    }

    fn into_protobuf(self) -> Self::Protobuf {
        proto::DeliveredCall { found: self.0 }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self(message.found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::body::assert_compatible;

    #[test]
    fn released_messages_keep_their_content_in_protobuf() {
        assert_compatible::<DeliveredCallerId>(&[b"\x01\x04acme\x0c+14155550100"]);
        assert_compatible::<DeliveredCallerReply>(&[&[1, 0], &[1, 1]]);
    }

    #[test]
    fn delivery_is_remembered_for_its_account_for_one_to_two_windows() {
        let to = |account: &str| DeliveredCallerId {
            account: account.into(),
            caller: "+14155550100".parse().expect("a number"),
        };
        let deliveries = DeliveredCallerIds::default();
        let start = Instant::default() + 10 * DELIVERED_CALLER_RETENTION;
        deliveries.remember_delivery(start, to("acme"));
        assert!(!deliveries.contains(start, &to("other")));
        assert!(deliveries.contains(start + DELIVERED_CALLER_RETENTION, &to("acme")));
        assert!(!deliveries.contains(start + 2 * DELIVERED_CALLER_RETENTION, &to("acme")));
    }
}
