//! Copies events between nodes. Every node polls every other for the events that it lacks, and for the state of the
//! subscriptions. All of that only moves forward, so lost, repeated and concurrent exchanges do no harm.

use crate::cursor::Cursor;
use crate::log::ReplicationBatch;
use crate::{Error, Events};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::{AbortHandle, JoinSet};

/// The interval for polling other nodes for events while events are recorded.
pub(crate) const ACTIVE_PEER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The most nodes polled per [`ACTIVE_PEER_POLL_INTERVAL`], on average. A larger cluster polls each node less often.
const NODES_POLLED_PER_ROUND: usize = 6;
/// The interval for polling other nodes while no events are recorded.
const IDLE_PEER_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The bytes of events per reply, which must stay well below the mesh's message limit.
const MAX_REPLICATION_REPLY_BYTES: usize = 256 << 10;

/// A request for another node's events.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Request {
    /// The requester's position in each node's event log.
    heads: Cursor,
    /// The event logs (origins) to leave out, because the requester copies them directly from the nodes that write
    /// them.
    skip: Vec<String>,
    /// Until when an event stream may resume, and so events must be recorded, in Unix milliseconds.
    wanted_until: u64,
}

/// The reply to a [`Request`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicationReply {
    /// The name of the replying node's own event log (its origin).
    origin: String,
    runs: Vec<ReplicationBatch>,
    more: bool,
    wanted_until: u64,
    /// Per webhook, the position up to which all events are delivered.
    delivered: BTreeMap<String, Cursor>,
}

proto::convert!(Request, PollEventsRequest);
proto::convert!(ReplicationReply, PollEventsReply);

impl Events {
    /// Answers another node's request for events.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn answer(self: &Arc<Self>, request: Request) -> Result<ReplicationReply, Error> {
        self.want(request.wanted_until);
        self.copied.fetch_max(request.heads.of(&self.log.origin).unwrap_or(0), Ordering::Relaxed);
        let (runs, more) = self
            .blocking(move |events| events.log.runs(&request.heads, &request.skip, MAX_REPLICATION_REPLY_BYTES))
            .await?;
        let subscriptions = self.log.subscriptions();
        let (wanted_until, delivered) = (subscriptions.wanted_until, subscriptions.delivered.clone());
        Ok(ReplicationReply { origin: self.log.origin.clone(), runs, more, wanted_until, delivered })
    }

    /// Polls every other node once. Returns whether this node now has all their events.
    pub(crate) async fn poll_all(self: &Arc<Self>) -> bool {
        let peers = self.cluster.peers();
        let has_more = join_all(peers.iter().map(|node| self.poll(*node))).await;
        !has_more.contains(&true) && peers.iter().all(|node| self.reachable.lock().contains_key(node))
    }

    /// Polls one node for events, and returns whether it has more.
    async fn poll(self: &Arc<Self>, node: u64) -> bool {
        let others = self.reachable.lock().clone().into_iter().filter(|(other, _)| *other != node);
        let skip = others.map(|(_, origin)| origin).collect();
        let wanted_until = self.log.subscriptions().wanted_until;
        let Some(reply) = self.cluster.ask(node, Request { heads: self.log.heads(), skip, wanted_until }).await else {
            self.reachable.lock().remove(&node);
            return false;
        };
        self.reachable.lock().insert(node, reply.origin);
        self.want(reply.wanted_until);
        for (name, delivered) in &mut self.log.subscriptions().delivered {
            if let Some(theirs) = reply.delivered.get(name) {
                delivered.merge(theirs);
            }
        }
        let runs = reply.runs;
        if !runs.is_empty()
            && let Err(error) = self.blocking(move |events| events.log.copy(&runs)).await
        {
            tracing::error!(%error, "events: failed to store events replicated from another node; retrying");
            tokio::time::sleep(Duration::from_secs(1)).await;
            return false;
        }
        reply.more
    }
}

/// Keeps one polling task per other member, so that a silent node delays no other.
pub(crate) async fn follow(events: &Arc<Events>) {
    let (mut tasks, mut running) = (JoinSet::new(), BTreeMap::<u64, AbortHandle>::new());
    loop {
        let peers = events.cluster.peers();
        running.iter().filter(|(node, _)| !peers.contains(node)).for_each(|(_, task)| task.abort());
        running.retain(|_, task| !task.is_finished());
        crate::reap(&mut tasks);
        events.reachable.lock().retain(|node, _| peers.contains(node));
        for node in peers {
            running.entry(node).or_insert_with(|| tasks.spawn(follow_one(Arc::clone(events), node)));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn follow_one(events: Arc<Events>, node: u64) {
    loop {
        if events.poll(node).await {
            continue;
        }
        let rounds = events.reachable.lock().len().div_ceil(NODES_POLLED_PER_ROUND).max(1);
        tokio::time::sleep(ACTIVE_PEER_POLL_INTERVAL * u32::try_from(rounds).unwrap_or(1)).await;
        let started = events.started.notified();
        if !events.is_recording() {
            let _ = tokio::time::timeout(supervise::until_tick(IDLE_PEER_POLL_INTERVAL), started).await;
        }
    }
}
