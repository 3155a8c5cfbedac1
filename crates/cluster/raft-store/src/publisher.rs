//! Publishes the current in-memory view of the tables, and retains old views until they are unused.

use crate::Revision;
use crate::history::RevisionInfo;
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use placement::Cluster;
use routing::View;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::watch;

/// The most old views of the tables that are retained for readers that still use them, such as calls in setup. Beyond
/// that, a view is freed by its last reader.
const MAX_RETIRED_VIEWS: usize = 16;

/// Publishes in-memory views of the tables to calls. Freeing a view with a million prefixes takes a tenth of a second,
/// so the publisher keeps each old view until no call uses it, and then frees it itself.
#[derive(Debug)]
pub(crate) struct ViewPublisher {
    current: ArcSwap<View>,
    retired: Mutex<Vec<Arc<View>>>,
    history: Mutex<VecDeque<RevisionInfo>>,
    kept: usize,
    cluster: ArcSwap<Cluster>,
    cluster_version: watch::Sender<u64>,
    pub(crate) view_changed: watch::Sender<()>,
}

impl ViewPublisher {
    pub(crate) fn new(view: View, history: VecDeque<RevisionInfo>, cluster: Arc<Cluster>, kept: usize) -> Self {
        metrics::gauge!("tandem_table_revision").set(view.revision as f64);
        let cluster_version = watch::channel(cluster.version).0;
        Self {
            current: ArcSwap::from_pointee(view),
            retired: Mutex::default(),
            history: Mutex::new(history),
            kept: kept.max(1),
            cluster: ArcSwap::new(cluster),
            cluster_version,
            view_changed: watch::Sender::new(()),
        }
    }

    pub(crate) fn guard(&self) -> Guard<Arc<View>> {
        self.current.load()
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.current.load_full()
    }

    pub(crate) fn publish(&self, view: Arc<View>) {
        metrics::gauge!("tandem_table_revision").set(view.revision as f64);
        let old = self.current.swap(view);
        self.retired.lock().push(old);
        self.view_changed.send_replace(());
    }

    pub(crate) fn history(&self) -> Vec<RevisionInfo> {
        self.history.lock().iter().cloned().collect()
    }

    /// The newest revision that matches.
    pub(crate) fn find_revision(&self, matches: impl Fn(&RevisionInfo) -> bool) -> Option<RevisionInfo> {
        self.history.lock().iter().rev().find(|info| matches(info)).cloned()
    }

    /// The oldest revision of the history.
    pub(crate) fn oldest(&self) -> Option<Revision> {
        self.history.lock().front().map(|info| info.revision)
    }

    /// Replaces the history, and the view if there is a new one, in one step like [`Self::publish_revisions`].
    pub(crate) fn publish_reloaded(&self, view: Option<Arc<View>>, reloaded: VecDeque<RevisionInfo>) {
        let mut history = self.history.lock();
        view.into_iter().for_each(|view| self.publish(view));
        *history = reloaded;
    }

    /// Publishes a view with the revisions that led to it. The history is locked meanwhile, so a reader that has seen a
    /// revision in one also finds it in the other.
    pub(crate) fn publish_revisions(&self, view: Arc<View>, made: Vec<RevisionInfo>) {
        let mut history = self.history.lock();
        self.publish(view);
        for info in made {
            tracing::info!(revision = info.revision, who = info.author(), comment = info.comment, "tables changed");
            history.push_back(info);
        }
        while history.len() > self.kept {
            history.pop_front();
        }
    }

    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.cluster.load_full()
    }

    pub(crate) fn cluster_watch(&self) -> watch::Receiver<u64> {
        self.cluster_version.subscribe()
    }

    pub(crate) fn publish_cluster(&self, cluster: &Arc<Cluster>) {
        self.cluster.store(Arc::clone(cluster));
        self.cluster_version.send_if_modified(|version| {
            let risen = *version != cluster.version;
            *version = cluster.version;
            risen
        });
    }

    /// Frees unused old views of the tables and returns whether any remain. Blocks while freeing.
    pub(crate) fn free_retired(&self) -> bool {
        let (free, left) = {
            let mut retired = self.retired.lock();
            let beyond = retired.len().saturating_sub(MAX_RETIRED_VIEWS);
            let mut free: Vec<_> = retired.drain(..beyond).collect();
            let is_unused = |view: &mut Arc<View>| Arc::strong_count(view) == 1 && Arc::weak_count(view) == 0;
            free.extend(retired.extract_if(.., is_unused));
            (free, !retired.is_empty())
        };
        drop(free);
        left
    }
}
