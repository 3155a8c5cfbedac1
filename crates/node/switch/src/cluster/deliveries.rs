//! Which callers were recently delivered to which customers, so that a PBX can forward a call with the original caller
//! ID.
//!
//! Each node remembers its own deliveries. A PBX may forward through any node, which then queries the others.

use crate::cluster::{Cluster, Wire};
use ::call::effect::Delivery;
use mesh::{Kind, Reply};
use parking_lot::Mutex;
use primitives::clock::Instant;
use proto::Encoding;
use serde::{Deserialize, Serialize};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a call that was delivered to a customer's PBX is remembered at least, so that the PBX may forward it. This
/// covers an IVR menu and a ring timeout. The call is forgotten after twice this time at the latest.
const WINDOW: Duration = Duration::from_secs(300);
/// The most delivered calls remembered per time window. Beyond that they are forgotten sooner.
const CAPACITY: usize = 100_000;
/// How long a forwarded call waits for other nodes to confirm its original caller ID before it proceeds with the
/// trunk's default caller ID.
const TIMEOUT: Duration = Duration::from_millis(500);
/// The first inter-node protocol version that supports the query for delivered calls.
const PROTOCOL: u32 = 8;

/// The calls that this node recently delivered to customers, by caller ID and account.
#[derive(Default)]
pub(crate) struct Deliveries(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    started: Instant,
    current: HashSet<Delivery>,
    previous: HashSet<Delivery>,
}

impl Generations {
    fn expire(&mut self, now: Instant) {
        let age = now.since(self.started);
        if age >= 2 * WINDOW {
            *self = Self { started: now, ..Self::default() };
        } else if age >= WINDOW {
            self.rotate(self.started + WINDOW);
        }
    }

    fn rotate(&mut self, started: Instant) {
        self.previous = std::mem::take(&mut self.current);
        self.started = started;
    }
}

impl Deliveries {
    pub(crate) fn remember(&self, now: Instant, delivery: Delivery) {
        let mut generations = self.0.lock();
        generations.expire(now);
        if generations.current.len() >= CAPACITY {
            metrics::counter!("tandem_queue_full_total", "queue" => "deliveries").increment(1);
            generations.rotate(now);
        }
        generations.current.insert(delivery);
    }

    pub(crate) fn contains(&self, now: Instant, delivery: &Delivery) -> bool {
        let mut generations = self.0.lock();
        generations.expire(now);
        generations.current.contains(delivery) || generations.previous.contains(delivery)
    }

    /// Answers another node's query whether this node recently delivered a caller to an account; `false` if the query
    /// cannot be decoded.
    pub(crate) fn answer(&self, query: &[u8], reply: Option<Reply>) -> bool {
        let (Some(delivery), Some(reply)) = (Delivery::decode(query), reply) else { return false };
        reply.send(Found(self.contains(supervise::now().mono, &delivery)).encode(Encoding::of(query)));
        true
    }
}

/// Whether any other node recently delivered a call from this caller to this account.
pub(crate) async fn query_peers(cluster: Arc<Cluster>, delivery: &Delivery) -> bool {
    let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
    let mut queries = JoinSet::new();
    for peer in peers.iter().filter(|peer| peer.is_up() && peer.protocol >= PROTOCOL) {
        let (cluster, query, node) = (Arc::clone(&cluster), delivery.clone(), peer.id);
        queries.spawn(async move { cluster.ask(node, Kind::Call, query, TIMEOUT).await });
    }
    while let Some(answer) = queries.join_next().await {
        if let Some(Found(true)) = answer.ok().flatten().and_then(|answer| Found::decode(&answer)) {
            return true;
        }
    }
    false
}

impl Wire for Delivery {
    type Protobuf = proto::FindDeliveredCall;

    fn into_protobuf(self) -> Self::Protobuf {
        proto::FindDeliveredCall { account: self.account.to_string(), caller: self.caller.to_string() }
    }

    fn from_protobuf(message: Self::Protobuf) -> Option<Self> {
        Some(Self { account: message.account.into(), caller: message.caller.parse().ok()? })
    }
}

/// The answer to a query.
#[derive(Serialize, Deserialize)]
struct Found(bool);

impl Wire for Found {
    type Protobuf = proto::DeliveredCall;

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
        assert_compatible::<Delivery>(&[b"\x01\x04acme\x0c+14155550100"]);
        assert_compatible::<Found>(&[&[1, 0], &[1, 1]]);
    }

    #[test]
    fn delivery_is_remembered_for_its_account_for_one_to_two_windows() {
        let to =
            |account: &str| Delivery { account: account.into(), caller: "+14155550100".parse().expect("a number") };
        let (deliveries, start) = (Deliveries::default(), Instant::default() + 10 * WINDOW);
        deliveries.remember(start, to("acme"));
        assert!(!deliveries.contains(start, &to("other")));
        assert!(deliveries.contains(start + WINDOW, &to("acme")));
        assert!(!deliveries.contains(start + 2 * WINDOW, &to("acme")));
    }
}
