//! Copies events between nodes. Every node keeps a request waiting at every other, which acknowledges the events that it
//! has. The other node answers as soon as it has further events, or news of the subscriptions. All of that only moves
//! forward, so lost, repeated and concurrent exchanges do no harm.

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

/// The shortest time between two requests to a node, which collects its events into batches. A node before protocol 27
/// holds no request, and so is polled at this interval.
pub(crate) const MIN_PEER_REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request waits for news. It is repeated after this time in case it was lost.
const PEER_REQUEST_WAIT: Duration = Duration::from_secs(2);
/// Those two times are multiplied by the number of groups of this many other nodes.
const NODES_PER_ROUND: usize = 6;
/// The longest that this node holds a request.
const MAX_PEER_REQUEST_WAIT: Duration = Duration::from_secs(30);
/// The interval for asking other nodes while no events are recorded.
const IDLE_PEER_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The bytes of events in the reply to a waiting request, which shares its connection with the calls' checkpoints.
const MAX_PUSHED_REPLY_BYTES: usize = 64 << 10;
/// The same for a node that is catching up, which must stay well below the mesh's message limit.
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
    /// How long the other node may hold the request while it has nothing new.
    #[serde(default, skip_serializing_if = "is_default")]
    wait_ms: u32,
    /// Whether the requester understands events that store an account's data as a selection.
    #[serde(default, skip_serializing_if = "is_default")]
    accepts_selections: bool,
}

/// Keeps the JSON of a request to an old node as it was.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Request {
    /// How long the other node may hold the request. It is zero for a node that is catching up, which gets large replies.
    #[must_use]
    pub fn wait(&self) -> Duration {
        Duration::from_millis(self.wait_ms.into()).min(MAX_PEER_REQUEST_WAIT)
    }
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
        let max_bytes = if request.wait().is_zero() {
            MAX_REPLICATION_REPLY_BYTES
        } else {
            let _ = tokio::time::timeout(request.wait(), self.await_news(&request)).await;
            MAX_PUSHED_REPLY_BYTES
        };
        let Request { heads, skip, accepts_selections, .. } = request;
        let (mut runs, more) = self.look_up(move |log, source| log.runs(&heads, &skip, max_bytes, source)).await?;
        if !accepts_selections {
            runs.iter_mut().for_each(ReplicationBatch::expand_selections);
        }
        let subscriptions = self.log.subscriptions();
        let (wanted_until, delivered) = (subscriptions.wanted_until, subscriptions.delivered.clone());
        Ok(ReplicationReply { origin: self.log.origin.clone(), runs, more, wanted_until, delivered })
    }

    /// Waits until there is something to tell the requester, or this node stops.
    async fn await_news(&self, request: &Request) {
        let mut written = self.log.changed.subscribe();
        let mut announced = self.announcements.subscribe();
        let mut stopping = self.stopping.subscribe();
        while !self.log.is_ahead_of(&request.heads, &request.skip) {
            tokio::select! {
                _ = written.changed() => {}
                _ = announced.changed() => return,
                _ = stopping.wait_for(|is_stopping| *is_stopping) => return,
            }
        }
    }

    /// Polls every other node once. Returns whether this node now has all their events.
    pub(crate) async fn poll_all(self: &Arc<Self>) -> bool {
        let peers = self.cluster.peers();
        let has_more = join_all(peers.iter().map(|node| self.poll(*node, Duration::ZERO))).await;
        !has_more.contains(&true) && peers.iter().all(|node| self.reachable.lock().contains_key(node))
    }

    /// Copies events from one node, which may take `wait` to have any. Returns whether it has more.
    async fn poll(self: &Arc<Self>, node: u64, wait: Duration) -> bool {
        let others = self.reachable.lock().clone().into_iter().filter(|(other, _)| *other != node);
        let skip = others.map(|(_, origin)| origin).collect();
        let wanted_until = self.log.subscriptions().wanted_until;
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let request = Request { heads: self.log.heads(), skip, wanted_until, wait_ms, accepts_selections: true };
        let Some(reply) = self.cluster.ask(node, request).await else {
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
            && let Err(error) = self.blocking(move |events| events.log.copy(runs)).await
        {
            tracing::error!(%error, "events: failed to store events replicated from another node; retrying");
            tokio::time::sleep(Duration::from_secs(1)).await;
            return false;
        }
        reply.more
    }
}

/// Keeps one task per other member, so that a silent node delays no other.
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
        tokio::time::sleep(supervise::until_tick(Duration::from_secs(1))).await;
    }
}

async fn follow_one(events: Arc<Events>, node: u64) {
    loop {
        let (peers, has_answered) = {
            let reachable = events.reachable.lock();
            (reachable.len(), reachable.contains_key(&node))
        };
        let rounds = u32::try_from(peers.div_ceil(NODES_PER_ROUND).max(1)).unwrap_or(1);
        let wait = if has_answered && events.is_recording() { PEER_REQUEST_WAIT * rounds } else { Duration::ZERO };
        let next_request = tokio::time::Instant::now() + MIN_PEER_REQUEST_INTERVAL * rounds;
        let mut has_more = events.poll(node, wait).await;
        while has_more {
            has_more = events.poll(node, Duration::ZERO).await;
        }
        tokio::time::sleep_until(next_request).await;
        let started = events.started.notified();
        if !events.is_recording() {
            let _ = tokio::time::timeout(supervise::until_tick(IDLE_PEER_POLL_INTERVAL), started).await;
        }
    }
}
