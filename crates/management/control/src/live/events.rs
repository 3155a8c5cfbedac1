//! Connects the event log to this node: its sources, the other nodes, and the delivery log's queries.

mod calls;
mod collector;
mod recordings;
mod trunks;

use super::Control;
use super::local::LocalResponder;
use super::node_query::{EVENTS_QUERY_MIN_PROTOCOL, MAX_NODE_REPLY_PAGE_BYTES, NodeQuery, NodeReply, Page};
use super::peers::{PEER_REPLY_TIMEOUT, PeerReplies, Peers};
use crate::storage::policy::StoragePolicy;
use api::{Deliveries, Delivery, DeliveryFilter, Problem, show_time};
use events::{Events, ReplicationReply, Request, WebhookAttempt};
use futures_util::future::BoxFuture;
use std::sync::Arc;
use supervise::ServiceSpec;
use switch::{Components, Node};

/// Opens a node's event log.
pub(super) fn open(
    node: &Node,
    storage: events::Storage,
    history: cdr_store::History,
    policy: Arc<StoragePolicy>,
) -> Result<Arc<Events>, events::Error> {
    let parts = Arc::clone(node.components());
    let needs_reports = Arc::clone(&parts.feed.is_on);
    let members = EventLogClusterAdapter { peers: Peers::new(Arc::clone(&parts)), parts, history, policy };
    Events::open(storage, needs_reports, Box::new(members))
}

/// The services that record and deliver events.
pub(super) fn services(control: &Arc<Control>) -> [ServiceSpec; 3] {
    [
        control.events().service(),
        collector::service(control),
        ServiceSpec::new("trunk_events", Arc::clone(control), |control| async move { trunks::watch(&control).await }),
    ]
}

/// Whether this node reports the events that concern the whole cluster. The node that owns the first shard has that
/// role.
pub(super) fn reports_for_cluster(parts: &Components) -> bool {
    parts.cluster.may_serve_shard(0, supervise::now().mono)
}

struct EventLogClusterAdapter {
    parts: Arc<Components>,
    peers: Peers,
    history: cdr_store::History,
    policy: Arc<StoragePolicy>,
}

impl events::ClusterAccess for EventLogClusterAdapter {
    fn peers(&self) -> Vec<u64> {
        let (me, replicated) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let others = replicated
            .members()
            .values()
            .filter(|member| member.id != me && member.protocol >= EVENTS_QUERY_MIN_PROTOCOL);
        others.map(|member| member.id).collect()
    }

    fn ask(&self, node: u64, request: Request) -> BoxFuture<'_, Option<ReplicationReply>> {
        Box::pin(async move {
            let member = self.parts.cluster.replicated_state().member(node)?.clone();
            let read = |answer| if let NodeReply::Events { reply } = answer { Some(reply) } else { None };
            let timeout = request.wait() + PEER_REPLY_TIMEOUT;
            let question = NodeQuery::Events { request };
            tokio::select! {
                reply = self.peers.one_within(&member, &question, read, timeout) => reply.ok(),
                // Its events must then be copied from the nodes that have more of them.
                () = self.peers.await_death(node) => None,
            }
        })
    }

    fn confirmed_time(&self) -> primitives::clock::Wall {
        self.policy.clock.for_deletion()
    }

    fn redacted(&self, all: &str, shown: &str, timestamp: &str) -> Option<String> {
        super::erasure::event_data(&self.history.redaction(), all, shown, timestamp)
    }

    fn is_isolated(&self) -> bool {
        self.parts.cluster.is_isolated()
    }

    fn delivers(&self, webhook: &str) -> bool {
        self.parts.cluster.may_serve_shard(placement::shard_of(webhook), supervise::now().mono)
    }
}

impl Control {
    /// This node's event log.
    #[must_use]
    pub fn events(&self) -> &Arc<Events> {
        &self.local.events
    }

    pub(super) async fn delivery_log(&self, filter: DeliveryFilter) -> Result<Deliveries, Problem> {
        let limit = filter.limit.unwrap_or(api::DEFAULT_LISTING_ROWS);
        let question = |after: Option<String>, limit| {
            let after = after.or_else(|| filter.after.clone());
            NodeQuery::Deliveries { filter: DeliveryFilter { after, limit: Some(limit), ..filter.clone() } }
        };
        let read = |answer| if let NodeReply::Deliveries(page) = answer { Some(page) } else { None };
        let PeerReplies { replies, missing } = self.gather(limit, question, read).await?;
        let is_cut = replies.iter().any(|(_, page)| page.next.is_some());
        let mut deliveries: Vec<Delivery> = replies.into_iter().flat_map(|(_, page)| page.rows).collect();
        deliveries.sort_by_cached_key(|delivery| std::cmp::Reverse(position(delivery)));
        let more = is_cut || deliveries.len() > limit;
        deliveries.truncate(limit);
        Ok(Deliveries { next: deliveries.last().filter(|_| more).map(position), deliveries, more, missing })
    }
}

impl LocalResponder {
    /// A page of this node's webhook delivery attempts, the newest first.
    pub(super) fn deliveries(&self, filter: &DeliveryFilter) -> Page<Delivery> {
        let view = self.parts.tables.view();
        let account = |webhook: &str| view.tables().webhooks().get(webhook)?.account.as_deref();
        let attempts = self.events.attempts(|attempt| {
            filter.webhook.as_ref().is_none_or(|webhook| *webhook == attempt.webhook)
                && filter.account.as_deref().is_none_or(|wanted| account(&attempt.webhook) == Some(wanted))
                && (!filter.failed || attempt.error.is_some())
        });
        let rows = attempts.into_iter().map(|attempt| self.delivery(attempt)).map(|row| (position(&row), row));
        let mut rows: Vec<_> = rows.filter(|(at, _)| filter.after.as_ref().is_none_or(|after| at < after)).collect();
        rows.sort_unstable_by(|one, other| other.0.cmp(&one.0));
        Page::fill(rows, filter.limit.unwrap_or(api::DEFAULT_LISTING_ROWS), MAX_NODE_REPLY_PAGE_BYTES, false)
    }

    fn delivery(&self, attempt: WebhookAttempt) -> Delivery {
        let WebhookAttempt { webhook, event, kind, at, attempt, duration, status, error } = attempt;
        let (duration_ms, node) = (u64::try_from(duration.as_millis()).unwrap_or(u64::MAX), self.name.clone());
        Delivery { at: show_time(at), webhook, event, event_type: kind, attempt, status, error, duration_ms, node }
    }
}

/// A key that sorts webhook delivery attempts by time.
fn position(delivery: &Delivery) -> String {
    format!("{}_{}_{}", delivery.at, delivery.event, delivery.webhook)
}
