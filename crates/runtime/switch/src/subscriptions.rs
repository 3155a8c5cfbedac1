//! One notifier (RFC 6665) for busy lamp fields (BLF), message waiting indication (MWI) and presence.
//!
//! Every node has a copy of every subscription, so any node can refresh one or take it over. What is notified is never
//! stored with it: each round reads the current state, and sends a NOTIFY if that differs from the last one.

mod activity;
mod replicator;
mod requests;
mod serial_executor;
mod subscription;
mod table;
mod unsolicited;

use crate::calls::Calls;
use crate::clients::ClientTransactions;
use crate::registrations;
pub(crate) use activity::busy_users;
use activity::{UserActivityReports, UserWatchList, WatchedUserActivity};
use messaging::{MwiSummary, Presence};
use parking_lot::Mutex;
use placement::{NodeId, shard_of};
use routing::View;
use schema::User;
pub(crate) use serial_executor::SerialExecutor;
use sip::Flow;
use std::sync::Arc;
use std::time::Duration;
use subscription::{EventPackage, NotifyState, PreparedNotify};
use table::SubscriptionTable;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

/// The prefix of our subscription tags; no call's tag has it.
const SUBSCRIPTION_TAG_PREFIX: &str = "lamp-";
/// The time between rounds, while any subscription exists.
const NOTIFY_ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The least time between rounds, however many phones subscribe.
const MIN_NOTIFY_ROUND_INTERVAL: Duration = Duration::from_millis(50);
/// How long a node that has taken a subscription over waits for the phone, before it looks for a newer registration.
const NOTIFY_AFTER_TAKEOVER_TIMEOUT: Duration = Duration::from_secs(4);
/// The most NOTIFYs of voicemail servers that wait to be committed.
const MAX_PENDING_RELAYED_MWI: usize = 1_024;

/// The cluster's subscriptions and published presence, as this node knows them.
pub(crate) struct Subscriptions {
    calls: Arc<Calls>,
    clients: Arc<ClientTransactions>,
    table: Mutex<SubscriptionTable>,
    /// Requests a round before its time.
    woken: Notify,
    relay: mpsc::Sender<requests::RelayedMwi>,
    relayed: tokio::sync::Mutex<mpsc::Receiver<requests::RelayedMwi>>,
}

impl Subscriptions {
    /// Creates an instance with no subscriptions.
    pub(crate) fn new(calls: Arc<Calls>, clients: Arc<ClientTransactions>) -> Self {
        let (relay, relayed) = mpsc::channel(MAX_PENDING_RELAYED_MWI);
        Self { calls, clients, table: Mutex::default(), woken: Notify::new(), relay, relayed: relayed.into() }
    }

    /// Whether a request is for a subscription, by the tag in its To.
    pub(crate) fn is_subscription_tag(tag: &[u8]) -> bool {
        tag.starts_with(SUBSCRIPTION_TAG_PREFIX.as_bytes())
    }

    /// Keeps phones up to date for as long as this future runs. Returns why it has failed.
    pub(crate) async fn run_notifier(self: Arc<Self>) -> String {
        tokio::select! {
            biased;
            why = self.notify_subscribers() => why,
            why = self.run_text_and_mwi_delivery() => why,
            why = self.commit_relayed_mwi() => why,
        }
    }

    async fn notify_subscribers(self: &Arc<Self>) -> String {
        let mut heard = UserActivityReports::default();
        let mut copies = replicator::SubscriptionReplicator::default();
        let mut sending = JoinSet::new();
        let cluster = &self.calls.cluster;
        // After a restart of this actor, the results of its earlier NOTIFYs never arrive.
        self.table.lock().stop_serving_all();
        loop {
            if self.table.lock().is_empty() {
                self.woken.notified().await;
            }
            let watched = self.adopt_orphans_and_list_watched_users();
            let (activity, ()) =
                tokio::join!(heard.poll_all_nodes(&self.calls, &watched), copies.send_records(cluster, &self.table));
            for (id, notification) in self.begin_due_notifies(&watched, &activity) {
                sending.spawn(Arc::clone(self).send_notify(id, notification));
            }
            tokio::time::sleep(MIN_NOTIFY_ROUND_INTERVAL).await;
            let _ =
                tokio::time::timeout(NOTIFY_ROUND_INTERVAL - MIN_NOTIFY_ROUND_INTERVAL, self.woken.notified()).await;
            if let Some(error) = std::iter::from_fn(|| sending.try_join_next()).find_map(Result::err) {
                return error.to_string();
            }
        }
    }

    /// Takes over the subscriptions of failed nodes, if it serves their subscribers' shards, and its own from before a
    /// restart. Returns the users that this node's subscriptions watch.
    fn adopt_orphans_and_list_watched_users(&self) -> UserWatchList {
        let cluster = &self.calls.cluster;
        let now = supervise::now().mono;
        let me = cluster.own_node_id();
        let replicated = cluster.replicated_state();
        let is_serving = |node: &NodeId| cluster.is_up(*node) && !cluster.reachability.is_unreachable(*node);
        let serving: Vec<NodeId> = replicated.members().values().map(|member| member.id).filter(is_serving).collect();
        let mut table = self.table.lock();
        let mut watched = UserWatchList::default();
        table.expire_and_take_over((me, now), |record| {
            record.holder == me
                || (!serving.contains(&record.holder) && cluster.may_serve_shard(shard_of(&record.owner), now))
        });
        for (.., subscription) in
            table.served_subscriptions().filter(|(.., it)| it.package != EventPackage::MessageSummary)
        {
            watched.add_user(&subscription.user, subscription.package == EventPackage::Presence);
        }
        watched
    }

    /// Begins the NOTIFYs that are due.
    fn begin_due_notifies(
        &self,
        watched: &UserWatchList,
        activity: &WatchedUserActivity,
    ) -> Vec<(u64, PreparedNotify)> {
        let tables = &self.calls.contexts.tables;
        let now = supervise::now().mono;
        let view = tables.view();
        let mut table = self.table.lock();
        let mut due = Vec::new();
        // A node that is fetching its tables again knows no users.
        for (id, record, subscription) in table.served_subscriptions() {
            if !tables.is_whole() {
                continue;
            }
            let user = &*subscription.user;
            let state = match subscription.package {
                _ if !may_watch(&view, &record.owner, user) => NotifyState::Forbidden,
                EventPackage::MessageSummary => NotifyState::Mailbox(mailbox_summary(tables, user).unwrap_or_default()),
                EventPackage::Dialog if watched.users.contains(user) => {
                    NotifyState::Dialog(activity.calls.get(user).cloned())
                }
                EventPackage::Presence if watched.presence.contains(user) => {
                    NotifyState::Presence(activity.presence_of(user, table.latest_publication(user, now)))
                }
                // The phone has subscribed during the poll, so the user would appear idle.
                EventPackage::Dialog | EventPackage::Presence => continue,
            };
            due.extend(subscription.is_notify_due(&state, record.until <= now).then_some((id, state)));
        }
        due.into_iter().filter_map(|(id, state)| Some((id, table.begin_notify(id, state, now)?))).collect()
    }

    async fn send_notify(self: Arc<Self>, id: u64, notification: PreparedNotify) {
        let clients = &self.clients;
        let is_adopted = notification.is_adopted;
        let flow = if is_adopted { self.find_flow_to_subscriber(&notification).await } else { Some(notification.flow) };
        let exchange = async {
            let Some(flow) = flow else { return std::future::pending().await };
            let branch = clients.new_branch_with_node_id();
            clients
                .send_request(
                    &branch,
                    notification.write_request(&flow, &clients.advertised_address(&flow), &branch),
                    flow,
                )
                .await
                .ok()?
                .code()
        };
        let code = if is_adopted {
            tokio::time::timeout(NOTIFY_AFTER_TAKEOVER_TIMEOUT, exchange).await.ok().flatten()
        } else {
            exchange.await
        };
        self.table.lock().handle_notify_result(id, code, supervise::now().mono);
    }

    /// The flow to a phone whose node has failed. Behind NAT or on a connection, only its next REGISTER opens one.
    async fn find_flow_to_subscriber(&self, notification: &PreparedNotify) -> Option<Flow> {
        let former = notification.flow;
        let cluster = &self.calls.cluster;
        let aor = registrations::user_aor(self.calls.contexts.tables.view().user(&notification.subscriber)?);
        let hops = registrations::find_next_hops(&self.calls.effects.registrar, &aor).await;
        let flows = hops.iter().filter_map(|hop| Some((hop.uri.as_deref(), cluster.usable_flow(hop.flow?)?)));
        let at_host = flows.filter(|(_, it)| (it.transport, it.remote.ip()) == (former.transport, former.remote.ip()));
        let best =
            at_host.min_by_key(|(uri, flow)| (flow.remote != former.remote, *uri != Some(notification.target_uri())));
        let unchanged =
            if former.transport.is_reliable() { None } else { Some(cluster.usable_flow(former).unwrap_or(former)) };
        let registered = best.map(|(_, flow)| flow);
        // The registration may be that of the user's other phone in the same office, so the two are tried in turn.
        if notification.failures.is_multiple_of(2) { unchanged.or(registered) } else { registered.or(unchanged) }
    }

    /// At shutdown, asks the phones to subscribe again (RFC 6665 §4.1.3), unless other nodes will take over.
    pub(crate) fn end_for_shutdown(&self) {
        let cluster = &self.calls.cluster;
        let now = supervise::now().mono;
        if cluster.has_other_call_nodes()
            && cluster.replicated_state().members().values().all(|it| it.protocol >= messaging::MIN_PROTOCOL)
        {
            return;
        }
        let mut table = self.table.lock();
        let served: Vec<u64> = table.served_subscriptions().map(|(id, ..)| id).collect();
        for last in served.into_iter().filter_map(|id| table.begin_notify(id, NotifyState::Deactivated, now)) {
            let flow = last.flow;
            let branch = self.clients.new_branch_with_node_id();
            self.clients
                .sip_sender
                .send_message(last.write_request(&flow, &self.clients.advertised_address(&flow), &branch), &flow);
        }
    }

    /// Answers another node's query for users' activity; returns `false` if it cannot be decoded.
    pub(crate) fn answer_activity_query(&self, question: &[u8], reply: Option<mesh::ReplySender>) -> bool {
        activity::answer_poll(&self.calls, question, reply).is_some()
    }

    /// Stores another node's records; returns `false` if they cannot be decoded.
    pub(crate) fn receive_records(&self, body: &[u8], reply: Option<mesh::ReplySender>) -> bool {
        let Some((records, reply)) = replicator::decode(body, supervise::now().mono).zip(reply) else { return false };
        let mut table = self.table.lock();
        if table.is_empty() {
            self.woken.notify_one();
        }
        for (id, record) in records {
            if !table.merge_record(id, record) {
                metrics::counter!("tandem_queue_full_total", "queue" => "subscriptions").increment(1);
            }
        }
        reply.send(bytes::Bytes::new());
        true
    }

    /// What a subscriber would be notified of for each of these users.
    pub(crate) async fn query_presence(&self, users: &[Arc<User>]) -> Vec<(Presence, MwiSummary)> {
        let mut watched = UserWatchList::default();
        users.iter().for_each(|user| watched.add_user(&user.name, true));
        let activity = UserActivityReports::default().poll_all_nodes(&self.calls, &watched).await;
        let table = self.table.lock();
        let now = supervise::now().mono;
        let of = |user: &str| {
            let messages = mailbox_summary(&self.calls.contexts.tables, user).unwrap_or_default();
            (activity.presence_of(user, table.latest_publication(user, now)), messages)
        };
        users.iter().map(|user| of(&user.name)).collect()
    }
}

/// A user's voice messages, here and on an external server; `None` if it has neither mailbox.
pub(crate) fn mailbox_summary(tables: &raft_store::Handle, user: &str) -> Option<MwiSummary> {
    let own = tables.voicemail_counts(user).map(|(new, old)| MwiSummary { new, old });
    own.into_iter().chain(tables.messaging().relayed(user)).reduce(MwiSummary::plus)
}

/// Whether both users exist, and are the same or belong to the same account.
fn may_watch(view: &View, subscriber: &str, watched: &str) -> bool {
    let Some((one, other)) = view.user(subscriber).zip(view.user(watched)) else { return false };
    subscriber == watched || (one.account.is_some() && one.account == other.account)
}
