//! Connects the embedded CDR history to this node's CDR log and to the other nodes.

use super::Control;
use super::node_query::{CDR_HISTORY_MIN_PROTOCOL, NodeQuery, NodeReply};
use super::peers::exchange;
use crate::storage::policy::StoragePolicy;
use cdr_log::{EMBEDDED_STORE_SINK_NAME, SinkFeedOptions};
use cdr_store::{ClusterMember, CsvFiles, History, Options};
use primitives::clock::Wall;
use proto::{AccessHistoryReply, AccessHistoryRequest};
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;
use switch::Components;

/// The timeout for merging one batch of rows from added CDR files.
const CDR_IMPORT_BATCH_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn open(parts: Arc<Components>, policy: Arc<StoragePolicy>, site: String, options: Options) -> History {
    History::new(
        options,
        Box::new(CdrHistoryClusterAdapter { parts, policy, site, runtime: tokio::runtime::Handle::current() }),
    )
}

struct CdrHistoryClusterAdapter {
    parts: Arc<Components>,
    policy: Arc<StoragePolicy>,
    site: String,
    runtime: tokio::runtime::Handle,
}

impl cdr_store::ClusterAccess for CdrHistoryClusterAdapter {
    fn me(&self) -> u64 {
        self.parts.cluster.own_node_id()
    }

    fn members(&self) -> Vec<ClusterMember> {
        let (me, replicated) = (self.me(), self.parts.cluster.replicated_state());
        let Some(mesh) = self.parts.cluster.mesh() else {
            return vec![ClusterMember { id: me, site: self.site.clone(), has_history: true, is_down: false }];
        };
        let peers = mesh.peers();
        let member = |member: &placement::Member| ClusterMember {
            id: member.id,
            site: member.site.to_string(),
            has_history: member.id == me || member.protocol >= CDR_HISTORY_MIN_PROTOCOL,
            is_down: peers.iter().any(|peer| peer.id == member.id && peer.state == mesh::liveness::PeerState::Dead),
        };
        replicated.members().values().filter(|member| !member.witness).map(member).collect()
    }

    fn now(&self) -> Wall {
        supervise::now().wall
    }

    fn last_resolution(&self) -> Option<Wall> {
        self.parts.tables.last_resolution()
    }

    fn expiry(&self) -> cdr_store::RetentionCutoffs {
        self.policy.cutoffs().history
    }

    fn ask(&self, node: u64, request: AccessHistoryRequest, timeout: Duration) -> Result<AccessHistoryReply, String> {
        let answer = self.exchange(node, NodeQuery::History(Box::new(request)), timeout)?;
        if let Some(NodeReply::History(reply)) = answer { Ok(reply) } else { Err(format!("node {node} is busy")) }
    }

    fn is_legacy(&self, node: u64) -> bool {
        self.parts.cluster.mesh().is_some_and(|mesh| !mesh.has_rpcs(node))
    }

    fn ask_legacy(&self, node: u64, request: String, timeout: Duration) -> Result<String, String> {
        let answer = self.exchange(node, NodeQuery::LegacyHistory { request }, timeout)?;
        if let Some(NodeReply::LegacyHistory { reply }) = answer {
            Ok(reply)
        } else {
            Err(format!("node {node} is busy"))
        }
    }
}

impl CdrHistoryClusterAdapter {
    fn exchange(&self, node: u64, question: NodeQuery, timeout: Duration) -> Result<Option<NodeReply>, String> {
        let parts = Arc::clone(&self.parts);
        let asked = self.runtime.spawn(async move { exchange(&parts, node, &question, timeout).await });
        let answer = supervise::wait_for(2 * timeout, asked).and_then(Result::ok).ok_or("this node is stopping")?;
        answer.map_err(|error| error.to_string())
    }
}

/// The services that maintain the history and write this node's CDRs to it, if it is on. Rows are written at least
/// as often as CSV files are, which is every `file_every`. Fails if the CDR log cannot be written.
pub(super) fn services(control: &Control, file_every: Duration) -> Result<Vec<ServiceSpec>, cdr_log::Error> {
    let (history, log) = (&control.local.history, &control.parts.cdr);
    if !history.is_on() {
        let erasures =
            control.parts.cluster.mesh().map(|_| ServiceSpec::repeating("history_erasures", history.erasure_job()));
        return log.remove_sinks(|name| name == EMBEDDED_STORE_SINK_NAME).map(|()| Vec::from_iter(erasures));
    }
    let interval = (file_every / 2).min(Duration::from_millis(500));
    let options = SinkFeedOptions { name: EMBEDDED_STORE_SINK_NAME.to_owned(), batch_rows: 2_000, interval };
    let (writer, feed) = log.sink_feed_service(options, Box::new(history.clone()))?;
    let index: Arc<dyn cdr::CallIndex> = Arc::new(history.clone());
    log.set_history(&index);
    let (parts, runtime) = (Arc::clone(&control.parts), tokio::runtime::Handle::current());
    let merge = Box::new(move |rows| {
        let (parts, index) = (Arc::clone(&parts), Arc::clone(&index));
        let merged = runtime.spawn(async move { parts.cdr.import_rows(&*parts.calls, index, rows).await });
        let merged = supervise::wait_for(CDR_IMPORT_BATCH_TIMEOUT, merged).and_then(Result::ok);
        merged.unwrap_or_else(|| Err("the import timed out".to_owned())).map_err(cdr::Error::Unavailable)
    });
    let files =
        CsvFiles { node: control.local.name.clone(), merge, folder: log.csv_directory(), escape: cdr_log::csv_cell };
    let jobs = history.jobs(files, move || feed.complete_until()).map(|(name, job)| ServiceSpec::repeating(name, job));
    Ok(jobs.into_iter().chain([writer]).collect())
}
