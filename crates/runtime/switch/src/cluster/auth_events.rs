//! Exchanges the authentication monitor's events with the other nodes, and counts and logs what it reports.

mod wire;

use super::{Cluster, WireFormat as _};
use mesh::MessageKind;
use placement::NodeId;
use protection::auth::{AuthLogNotice, AuthMonitor, AuthMonitorOutput, BanCause, BanSubject, ClusterAuthEvent};
use std::collections::{BTreeMap, VecDeque};
use wire::AuthEventBatch;

/// The first inter-node protocol version that supports the exchange of authentication events.
const AUTH_EVENTS_PROTOCOL: u32 = 9;
/// The most authentication events per inter-node message.
const MAX_AUTH_EVENTS_PER_BATCH: usize = 2_048;
/// The most messages of an authentication state snapshot that are sent to one node at a time, so that they do not fill
/// the link to it.
const MAX_AUTH_SNAPSHOT_BATCH_BURST: usize = 16;

/// Sends this node's authentication events, such as failed passwords and bans, to the other nodes.
#[derive(Default)]
pub(crate) struct AuthEventSender {
    /// The reachable nodes with their incarnations (membership periods), and the part of the authentication state's
    /// snapshot that each still needs.
    peers: BTreeMap<(NodeId, u64), VecDeque<AuthEventBatch>>,
}

impl AuthEventSender {
    /// Sends the new authentication events to all reachable nodes, and a snapshot of the authentication state to those
    /// that have just become reachable. A lost message only makes its recipient more lenient.
    pub(crate) fn send_new_events(&mut self, cluster: &Cluster, monitor: &AuthMonitor) {
        let output = monitor.take_output();
        report_monitor_output(&output);
        let mut former = std::mem::take(&mut self.peers);
        let peers = cluster.mesh().map(mesh::Handle::peers).unwrap_or_default();
        let news = if peers.is_empty() { VecDeque::new() } else { split_into_batches(&output.events) };
        for peer in peers.iter().filter(|peer| peer.is_up() && peer.protocol >= AUTH_EVENTS_PROTOCOL) {
            let key = (peer.id, peer.incarnation);
            let mut snapshot =
                former.remove(&key).unwrap_or_else(|| split_into_batches(&monitor.snapshot(supervise::now().mono)));
            let send = |batch: &AuthEventBatch| cluster.send_to_node(peer.id, MessageKind::Auth, batch.clone());
            let sent = snapshot.iter().take(MAX_AUTH_SNAPSHOT_BATCH_BURST).take_while(|batch| send(batch)).count();
            snapshot.drain(..sent);
            news.iter().for_each(|batch| _ = send(batch));
            self.peers.insert(key, snapshot);
        }
    }
}

/// Applies another node's authentication events; `false` if they cannot be decoded.
pub(crate) fn receive_events(monitor: &AuthMonitor, message: &[u8]) -> bool {
    AuthEventBatch::decode(message).map(|AuthEventBatch(events)| monitor.apply(supervise::now().mono, events)).is_some()
}

fn split_into_batches(events: &[ClusterAuthEvent]) -> VecDeque<AuthEventBatch> {
    events.chunks(MAX_AUTH_EVENTS_PER_BATCH).map(|batch| AuthEventBatch(batch.to_vec())).collect()
}

fn report_monitor_output(output: &AuthMonitorOutput) {
    if output.replays > 0 {
        metrics::counter!("tandem_sip_rejected_total", "reason" => "replayed").increment(output.replays);
    }
    if output.overflows > 0 {
        metrics::counter!("tandem_queue_full_total", "queue" => "bans").increment(output.overflows);
    }
    for notice in &output.notices {
        match notice {
            AuthLogNotice::Failing { source, user } => {
                let line = user.as_deref().unwrap_or_default();
                tracing::info!(%source, line, "auth: repeated wrong passwords from this address");
            }
            AuthLogNotice::Banned(ban) => {
                let subject = &ban.subject;
                let seconds = ban.remaining.as_secs();
                match subject {
                    BanSubject::Source(_) => metrics::counter!("tandem_sources_banned_total").increment(1),
                    BanSubject::User(_) => metrics::counter!("tandem_users_banned_total").increment(1),
                }
                match ban.reason {
                    BanCause::Guessing => {
                        tracing::warn!(%subject, seconds, "auth: too many wrong passwords; temporarily banned")
                    }
                    BanCause::Scanning => {
                        tracing::warn!(%subject, seconds, "auth: too many requests without credentials; temporarily banned")
                    }
                }
            }
        }
    }
}
