//! The configured sinks of a running node.

use crate::config::{Kind, SinkConfig};
use crate::store::{Members, SqlStore};
use cdr_log::{Feed, FeedOptions, STORE_SINK};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// How long rows are collected into a batch. ClickHouse recommends about one insert per second.
const INTERVAL: Duration = Duration::from_secs(1);
/// Rows per batch. An HTTP batch is about 1 MB, and is halved if the endpoint refuses its size.
const BATCH_ROWS: usize = 5_000;
const HTTP_BATCH_ROWS: usize = 500;
/// The interval at which a node tells the searched database how far its CDRs are complete.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The sink that answers searches and totals.
pub struct StoreOptions {
    /// The sink's name.
    pub sink: String,
    /// This node's name.
    pub node: String,
    /// The nodes whose CDRs make the history complete.
    pub members: Members,
}

/// A node's running sinks. Dropping them delivers the last rows, which blocks for a moment.
pub struct Sinks {
    _feeds: Vec<Arc<Feed>>,
    store: Option<Arc<SqlStore>>,
}

impl Sinks {
    /// Starts feeding the sinks, and deletes the cursors of those that are no longer configured.
    ///
    /// # Errors
    /// A sink's settings are invalid, or the CDR log cannot be written. An unreachable destination is no error.
    pub fn start(
        log: &cdr_log::Handle,
        sinks: &[SinkConfig],
        mut searched: Option<StoreOptions>,
    ) -> Result<Self, String> {
        let is_removed = |name: &str| name != STORE_SINK && sinks.iter().all(|sink| sink.name() != name);
        log.remove_sinks(is_removed).map_err(|error| error.to_string())?;
        let (mut feeds, mut store) = (Vec::new(), None);
        for sink in sinks {
            let searched = searched.take_if(|searched| searched.sink == sink.name());
            let batch_rows = if sink.kind == Kind::Http { HTTP_BATCH_ROWS } else { BATCH_ROWS };
            let options = FeedOptions { name: sink.name().to_owned(), batch_rows, interval: INTERVAL };
            let feed = log.feed(options, sink.open()?);
            let feed = Arc::new(feed.map_err(|error| error.to_string())?);
            if let Some(StoreOptions { node, members, .. }) = searched {
                let (store, feed) =
                    (Arc::clone(store.insert(Arc::new(sink.open_store(members)?))), Arc::downgrade(&feed));
                let thread = std::thread::Builder::new().name("cdr-progress".to_owned());
                thread.spawn(move || report_progress(&store, &node, &feed)).map_err(|error| error.to_string())?;
            }
            feeds.push(feed);
        }
        Ok(Self { _feeds: feeds, store })
    }

    /// The store on the searched sink, if there is one.
    #[must_use]
    pub fn store(&self) -> Option<Arc<dyn cdr::Store>> {
        self.store.clone().map(|store| store as _)
    }
}

/// Reports the feed's progress to the database until the feed is dropped.
fn report_progress(store: &SqlStore, node: &str, feed: &Weak<Feed>) {
    while let Some(until) = feed.upgrade().map(|feed| feed.complete_until()) {
        if let Some(Err(error)) = until.map(|until| store.report_progress(node, until)) {
            // The feed itself reports an outage.
            tracing::debug!(%error, "cdr: failed to report this node's progress to the CDR database");
        }
        std::thread::sleep(PROGRESS_INTERVAL);
    }
}
