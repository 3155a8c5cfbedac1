//! The configured sinks of a running node.

use crate::config::{Kind, SinkConfig};
use crate::store::{Members, SqlStore};
use cdr_log::{Feed, FeedOptions, STORE_SINK};
use std::sync::Arc;
use std::time::Duration;
use supervise::Service;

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

/// A node's sinks.
pub struct Sinks {
    /// The services that feed them.
    pub services: Vec<Service>,
    /// The store on the searched sink, if there is one.
    pub store: Option<Arc<SqlStore>>,
}

impl Sinks {
    /// Opens the sinks, and deletes the cursors of those that are no longer configured.
    ///
    /// # Errors
    /// A sink's settings are invalid, or the CDR log cannot be written. An unreachable destination is no error.
    pub fn open(
        log: &cdr_log::Handle,
        sinks: &[SinkConfig],
        mut searched: Option<StoreOptions>,
    ) -> Result<Self, String> {
        let is_removed = |name: &str| name != STORE_SINK && sinks.iter().all(|sink| sink.name() != name);
        log.remove_sinks(is_removed).map_err(|error| error.to_string())?;
        let (mut services, mut store) = (Vec::new(), None);
        for sink in sinks {
            let searched = searched.take_if(|searched| searched.sink == sink.name());
            let batch_rows = if sink.kind == Kind::Http { HTTP_BATCH_ROWS } else { BATCH_ROWS };
            let options = FeedOptions { name: sink.name().to_owned(), batch_rows, interval: INTERVAL };
            let (service, feed) = log.feed(options, sink.open()?).map_err(|error| error.to_string())?;
            services.push(service);
            if let Some(StoreOptions { node, members, .. }) = searched {
                let store = Arc::clone(store.insert(Arc::new(sink.open_store(members)?)));
                services.push(Service::repeating("sink_progress", move || report_progress(&store, &node, &feed)));
            }
        }
        Ok(Self { services, store })
    }
}

/// Reports the feed's progress to the database, and returns the pause until the next report.
fn report_progress(store: &SqlStore, node: &str, feed: &Feed) -> Duration {
    if let Some(Err(error)) = feed.complete_until().map(|until| store.report_progress(node, until)) {
        // The feed itself reports an outage.
        tracing::debug!(%error, "cdr: failed to report this node's progress to the CDR database");
    }
    PROGRESS_INTERVAL
}
