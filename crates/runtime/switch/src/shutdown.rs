//! Graceful shutdown: the node rejects new calls and moves established ones to other nodes, or waits for them to end if
//! there are none, until a deadline. [`crate::Node::stop`] then hangs up the rest.
//!
//! A node drained for shutdown becomes active again at its next start, unlike one drained by an operator; a marker file
//! in `data_dir` records the difference. A node that cannot store CDRs also drains until it can.

use crate::calls::{Calls, dependents};
use placement::{ChangeRejectReason, ClusterChange, ClusterChangeOutcome, Liveness};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use supervise::ServiceSpec;
use tokio::time::{Instant, sleep, timeout_at};

/// The marker file for a node that is draining only to shut down.
const SHUTDOWN_DRAIN_MARKER_FILE: &str = "drains-to-end";
/// How long a drain waits for that file. A stalled disk may be the reason for the drain.
const DRAIN_MARKER_WRITE_TIMEOUT: Duration = Duration::from_millis(250);
/// How often a stopping node checks whether any calls remain.
const SHUTDOWN_CALLS_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the other nodes are asked whether they still need this node's sockets.
const DEPENDENT_CALLS_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// After this many consecutive queries without a response, a node is assumed not to need this node's sockets.
const MAX_UNANSWERED_DEPENDENTS_QUERIES: u32 = 3;
/// The retry interval for undraining the node.
const UNDRAIN_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many seconds CDR storage must be failing, or working again, before the node drains or undrains. Most disk
/// problems are brief.
const CDR_STORAGE_DRAIN_DEBOUNCE_SECONDS: u32 = 10;

/// Drains the node for shutdown, for at most `timeout`: hands its calls over, then waits for other nodes' calls that
/// are moving or being set up through its sockets. Only an emergency call extends the wait. Returns the number of
/// calls left on this node.
pub(crate) async fn drain_for_shutdown(calls: Arc<Calls>, data_dir: PathBuf, timeout: Duration) -> usize {
    calls.is_stopping.store(true, Ordering::Relaxed);
    let began = Instant::now();
    let deadline = began + timeout;
    if !timeout.is_zero() && calls.active_call_count() > 0 {
        wait_for_handover(&calls, &data_dir, deadline).await;
    }
    let mut unanswered = 0;
    while Instant::now() < deadline {
        let (dependents, is_complete) = dependents::ask_all_nodes(&calls).await;
        unanswered = if is_complete { 0 } else { unanswered + 1 };
        if dependents.in_progress == 0 && (is_complete || unanswered >= MAX_UNANSWERED_DEPENDENTS_QUERIES) {
            break;
        }
        // On a busy node some call is always ringing. Refusing new ones lets the last of them finish in time.
        calls.is_closing.store(began.elapsed() >= timeout / 2, Ordering::Relaxed);
        sleep(DEPENDENT_CALLS_POLL_INTERVAL).await;
    }
    if calls.has_emergency_call() {
        tracing::warn!("shutdown: waiting for an emergency call to end; a second signal hangs it up");
        while calls.has_emergency_call() {
            sleep(DEPENDENT_CALLS_POLL_INTERVAL).await;
        }
    }
    calls.active_call_count()
}

/// Waits until this node's calls and shards have moved or ended, or until the deadline.
async fn wait_for_handover(calls: &Calls, data_dir: &Path, deadline: Instant) {
    let Ok(mut hands_on) = timeout_at(deadline, mark_draining(calls, data_dir)).await else { return };
    let halfway = Instant::now() + deadline.saturating_duration_since(Instant::now()) / 2;
    while Instant::now() < deadline {
        if Instant::now() >= halfway {
            calls.takeover.skip_party_probes_in_drain();
        }
        // An undrain request sent just before may have been applied after our drain.
        if hands_on && !is_draining(calls) {
            hands_on = timeout_at(deadline, mark_draining(calls, data_dir)).await.unwrap_or(false);
        }
        // Also wait for its shards to move, which carry its registrations and the limits that it leads.
        if calls.active_call_count() == 0 && !(hands_on && calls.cluster.owns_any_shard(calls.cluster.own_node_id())) {
            break;
        }
        sleep(SHUTDOWN_CALLS_POLL_INTERVAL).await;
    }
}

/// Marks this node as draining in the cluster, so that the other nodes take its calls and shards. Returns `false` if
/// there is no other node or the change fails.
pub(crate) async fn mark_draining(calls: &Calls, data_dir: &Path) -> bool {
    if is_draining(calls) {
        return true;
    }
    if !calls.cluster.has_other_call_nodes() {
        return false;
    }
    let me = calls.cluster.own_node_id();
    write_mark(data_dir.join(SHUTDOWN_DRAIN_MARKER_FILE)).await;
    match calls.contexts.tables.change_cluster(ClusterChange::Drain { node: me, draining: true }).await {
        Ok(ClusterChangeOutcome::Done { .. }) => true,
        Ok(ClusterChangeOutcome::Stale(stale)) => {
            tracing::warn!(%stale, "drain: failed to start draining this node; calls stay on this node until they end");
            false
        }
        Err(error) => {
            tracing::warn!(%error, "drain: failed to start draining this node; calls stay on this node until they end");
            false
        }
    }
}

async fn write_mark(mark: PathBuf) {
    let written = supervise::blocking(move || {
        if let Err(error) = state_file::replace(&mark, "") {
            tracing::warn!(%error, "drain: failed to write {SHUTDOWN_DRAIN_MARKER_FILE} to data_dir, so the node may stay drained after a restart; run `tandem cluster undrain` then");
        }
    });
    let _ = tokio::time::timeout(DRAIN_MARKER_WRITE_TIMEOUT, written).await;
}

/// The services that undrain the node after a restart, and drain it while it cannot store CDRs.
pub(crate) fn drain_services(calls: &Arc<Calls>, data_dir: &Path) -> Vec<ServiceSpec> {
    let undrain = ServiceSpec::new("undrain", (Arc::clone(calls), data_dir.to_owned()), |state| async move {
        let (calls, data_dir) = &*state;
        undrain_after_restart(calls, data_dir).await;
    });
    let storage =
        ServiceSpec::new("cdr_storage", (Arc::clone(calls), data_dir.to_owned(), false), |mut state| async move {
            let (calls, data_dir, has_yielded) = &mut *state;
            drain_while_storage_fails(calls, data_dir, has_yielded).await;
        });
    vec![undrain, storage]
}

/// Runs for the node's lifetime. Drains the node whenever it cannot store CDRs, and returns it to service when storage
/// recovers.
async fn drain_while_storage_fails(calls: &Calls, data_dir: &Path, has_yielded: &mut bool) {
    let mut seconds = 0;
    loop {
        sleep(UNDRAIN_RETRY_INTERVAL).await;
        let is_due = calls.effects.records.can_store_new_call() == *has_yielded;
        seconds = if is_due { seconds + 1 } else { 0 };
        if seconds < CDR_STORAGE_DRAIN_DEBOUNCE_SECONDS || calls.is_stopping.load(Ordering::Relaxed) {
            continue;
        }
        seconds = 0;
        if *has_yielded {
            undrain_until_accepted(calls, &data_dir.join(SHUTDOWN_DRAIN_MARKER_FILE)).await;
            *has_yielded = false;
        } else if !is_draining(calls) && mark_draining(calls, data_dir).await {
            tracing::error!(
                "drain: CDRs cannot be stored; moving this node's calls to other nodes until storage recovers"
            );
            *has_yielded = true;
        }
    }
}

pub(crate) fn is_draining(calls: &Calls) -> bool {
    let member = calls.cluster.replicated_state().member(calls.cluster.own_node_id()).map(|member| member.liveness);
    member == Some(Liveness::Draining)
}

/// Undrains the node at startup if it was drained for shutdown.
async fn undrain_after_restart(calls: &Calls, data_dir: &Path) {
    let mark = data_dir.join(SHUTDOWN_DRAIN_MARKER_FILE);
    if mark.exists() {
        undrain_until_accepted(calls, &mark).await;
    }
}

/// Ends a drain that the node started itself with [`mark_draining`].
pub(crate) async fn end_drain(calls: &Calls, data_dir: &Path) {
    undrain_until_accepted(calls, &data_dir.join(SHUTDOWN_DRAIN_MARKER_FILE)).await;
}

/// Converts a self-initiated drain into an operator's drain, which persists across a restart.
pub(crate) async fn keep_drained(data_dir: &Path) {
    let mark = data_dir.join(SHUTDOWN_DRAIN_MARKER_FILE);
    if let Err(error) = supervise::blocking(move || fs::remove_file(mark)).await {
        tracing::warn!(%error, "drain: failed to remove {SHUTDOWN_DRAIN_MARKER_FILE} from data_dir; the node will not stay drained after a restart");
    }
}

/// Retries undraining until the cluster accepts it or the node stops.
async fn undrain_until_accepted(calls: &Calls, mark: &Path) {
    let ends = || calls.is_stopping.load(Ordering::Relaxed);
    loop {
        if ends() {
            return;
        }
        let change = ClusterChange::Drain { node: calls.cluster.own_node_id(), draining: false };
        match calls.contexts.tables.change_cluster(change).await {
            // A node that was fenced meanwhile becomes active when it rejoins.
            Ok(ClusterChangeOutcome::Done { .. } | ClusterChangeOutcome::Stale(ChangeRejectReason::Fenced(_))) => break,
            Ok(ClusterChangeOutcome::Stale(stale)) => {
                tracing::warn!(%stale, "drain: failed to return this node to service; retrying")
            }
            Err(error) => tracing::warn!(%error, "drain: failed to return this node to service; retrying"),
        }
        sleep(UNDRAIN_RETRY_INTERVAL).await;
    }
    let path = mark.to_owned();
    match supervise::blocking(move || fs::remove_file(path)).await {
        // A shutdown that began meanwhile also drains, and relies on the marker.
        Ok(()) if ends() => write_mark(mark.to_owned()).await,
        Ok(()) => tracing::info!("drain: this node is back in service"),
        Err(error) => {
            tracing::warn!(%error, file = %mark.display(), "drain: failed to remove {SHUTDOWN_DRAIN_MARKER_FILE} from data_dir; if an operator drains this node, it will not stay drained after a restart")
        }
    }
}
