//! The end of a node that carries calls: it refuses new ones and hands those that are up to the other nodes, or waits for their end
//! where there is no other, until a deadline. Whoever is left then is hung up by [`crate::Node::stop`].
//!
//! A node that drains for this takes part again at its next start; one that an operator drained does not. The difference is a
//! file in `data_dir`. One that cannot store call records drains as well, until it can.

use crate::calls::{Calls, dependents};
use placement::{ClusterChange, Liveness, Outcome, Stale};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Says that the node drains only in order to end.
const MARK: &str = "drains-to-end";
/// How often it is looked at what is left.
const LOOK: Duration = Duration::from_millis(50);
/// How often the other nodes are asked whether they still need this node's sockets.
const ASK: Duration = Duration::from_millis(250);
/// How soon the cluster is asked once more to let the node take part.
const AGAIN: Duration = Duration::from_secs(1);
/// Seconds for which records cannot be stored, or can again, before calls are moved for that: most disks are mended soon.
const SURE: u32 = 10;

/// Empties the node, and waits for calls of other nodes that are moving or being set up through its sockets. Returns how
/// many calls are left on it; at once if there is nothing to wait for.
pub(crate) async fn empty(here: Arc<Calls>, data_dir: PathBuf, patience: Duration) -> usize {
    here.stopping.store(true, Ordering::Relaxed);
    if patience.is_zero() {
        return here.carried();
    }
    let began = Instant::now();
    let deadline = began + patience;
    if here.carried() > 0 {
        hand_over(&here, &data_dir, deadline).await;
    }
    while Instant::now() < deadline && dependents::ask(&here).await.0.in_progress > 0 {
        // On a busy node some call is always ringing. Refusing new ones lets the last of them finish in time.
        here.closing.store(began.elapsed() >= patience / 2, Ordering::Relaxed);
        sleep(ASK).await;
    }
    here.carried()
}

/// Returns when the calls and shards of this node are elsewhere or over, or at the deadline.
async fn hand_over(here: &Calls, data_dir: &Path, deadline: Instant) {
    let Ok(mut hands_on) = timeout_at(deadline, begin(here, data_dir)).await else { return };
    while Instant::now() < deadline {
        // The cluster may have been asked to let the node take part just before, and have heard that last.
        if hands_on && !is_draining(here) {
            hands_on = timeout_at(deadline, begin(here, data_dir)).await.unwrap_or(false);
        }
        // Its registrations and the limits that it leads go with its shards.
        if here.carried() == 0 && !(hands_on && here.cluster.owns_any(here.cluster.me())) {
            break;
        }
        sleep(LOOK).await;
    }
}

/// Asks the others to take the calls and shards; whether there are others that do.
pub(crate) async fn begin(here: &Calls, data_dir: &Path) -> bool {
    if is_draining(here) {
        return true;
    }
    if !here.cluster.has_others() {
        return false;
    }
    let me = here.cluster.me();
    if let Err(error) = fs::write(data_dir.join(MARK), "") {
        tracing::warn!(%error, "drain: failed to write the marker to data_dir; undrain the node after its next start");
    }
    match here.contexts.tables.change_cluster(ClusterChange::Drain { node: me, draining: true }).await {
        Ok(Outcome::Done { .. }) => true,
        Ok(Outcome::Stale(stale)) => {
            tracing::warn!(%stale, "drain: failed to start; calls stay on this node until they end");
            false
        }
        Err(error) => {
            tracing::warn!(%error, "drain: failed to start; calls stay on this node until they end");
            false
        }
    }
}

/// Has the other nodes take the calls of this one while it cannot store their records.
pub(crate) async fn yield_unrecorded(here: Arc<Calls>, data_dir: PathBuf) {
    let (mut has_yielded, mut seconds) = (false, 0);
    loop {
        sleep(AGAIN).await;
        let is_due = here.effects.records.stores() == has_yielded;
        seconds = if is_due { seconds + 1 } else { 0 };
        if seconds < SURE || here.stopping.load(Ordering::Relaxed) {
            continue;
        }
        seconds = 0;
        if has_yielded {
            undrain(&here, &data_dir.join(MARK)).await;
            has_yielded = false;
        } else if !is_draining(&here) && begin(&here, &data_dir).await {
            tracing::error!("drain: CDRs cannot be stored; moving this node's calls to other nodes until they can");
            has_yielded = true;
        }
    }
}

pub(crate) fn is_draining(here: &Calls) -> bool {
    let member = here.cluster.replicated().member(here.cluster.me()).map(|member| member.liveness);
    member == Some(Liveness::Draining)
}

/// Takes part again after an end that drained.
pub(crate) async fn take_part(here: Arc<Calls>, data_dir: PathBuf) {
    let mark = data_dir.join(MARK);
    if mark.exists() {
        undrain(&here, &mark).await;
    }
}

/// Ends a drain that the node started itself with [`begin`].
pub(crate) async fn end_drain(here: &Calls, data_dir: &Path) {
    undrain(here, &data_dir.join(MARK)).await;
}

/// Turns such a drain into an operator's, which outlasts a restart.
pub(crate) fn keep_drained(data_dir: &Path) {
    if let Err(error) = fs::remove_file(data_dir.join(MARK)) {
        tracing::warn!(%error, "cannot remove {MARK} from data_dir: the drain will end with the next start");
    }
}

/// Asks until the cluster has heard that this node takes part again, or the node ends.
async fn undrain(here: &Calls, mark: &Path) {
    let ends = || here.stopping.load(Ordering::Relaxed);
    loop {
        if ends() {
            return;
        }
        let change = ClusterChange::Drain { node: here.cluster.me(), draining: false };
        match here.contexts.tables.change_cluster(change).await {
            // One that was fenced meanwhile takes part by itself.
            Ok(Outcome::Done { .. } | Outcome::Stale(Stale::Fenced(_))) => break,
            Ok(Outcome::Stale(stale)) => tracing::warn!(%stale, "still drains"),
            Err(error) => tracing::warn!(%error, "still drains"),
        }
        sleep(AGAIN).await;
    }
    match fs::remove_file(mark) {
        // An end that has begun meanwhile drains as well, and counts on the mark.
        Ok(()) if ends() => drop(fs::write(mark, "")),
        Ok(()) => tracing::info!("drain: this node is back in service"),
        Err(error) => {
            tracing::warn!(%error, file = %mark.display(), "drain: failed to remove the marker; an operator's drain would end at the next start")
        }
    }
}
