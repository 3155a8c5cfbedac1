//! The configured sinks of a running node.

use crate::config::SinkConfig;
use crate::store::{MemberNamesFn, SqlStore};
use cdr::{Cdr, RejectedRow, Sink};
use cdr_log::{RejectedRowsFile, SinkFeedHandle, SinkFeedOptions};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;

/// How long rows are collected into a batch. ClickHouse recommends about one insert per second.
const BATCH_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a node tells the searched database how far its CDRs are complete.
const COMPLETENESS_REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Removes erased numbers from a batch. It runs before every attempt to deliver the batch, and may block.
pub type NumberEraser = Arc<dyn Fn(&mut Cow<'_, [Cdr]>) + Send + Sync>;

/// The sink that answers searches and totals.
pub struct SearchSinkOptions {
    /// The sink's name.
    pub sink: String,
    /// This node's name.
    pub node: String,
    /// The nodes whose CDRs make the history complete.
    pub members: MemberNamesFn,
}

/// A node's sinks.
pub struct Sinks {
    /// The services that feed them.
    pub services: Vec<ServiceSpec>,
    /// The store on the searched sink, if there is one.
    pub store: Option<Arc<SqlStore>>,
}

impl Sinks {
    /// Opens the sinks of node.toml.
    ///
    /// # Errors
    /// A sink's settings are invalid, or the CDR log cannot be written. An unreachable destination is no error.
    pub fn open(
        log: &cdr_log::Handle,
        sinks: &[SinkConfig],
        mut searched: Option<SearchSinkOptions>,
        eraser: &NumberEraser,
    ) -> Result<Self, String> {
        let (mut services, mut store) = (Vec::new(), None);
        for sink in sinks {
            let searched = searched.take_if(|searched| searched.sink == sink.name());
            let opened = Box::new(NumberErasingSink(sink.open()?, Arc::clone(eraser)));
            let (service, feed) =
                log.sink_feed_service(feed_options(sink), opened).map_err(|error| error.to_string())?;
            services.push(service);
            if let Some(SearchSinkOptions { node, members, .. }) = searched {
                let store = Arc::clone(store.insert(Arc::new(sink.open_store(members)?)));
                let rejected = log.rejected_rows_file(sink.name());
                services.push(ServiceSpec::repeating("sink_progress", move || {
                    report_progress(&store, &node, &feed, &rejected)
                }));
            }
        }
        Ok(Self { services, store })
    }
}

/// The service that feeds a sink of the tables. If this node cannot use its settings, the sink fails like one that is
/// down, so that its CDRs wait for the correction.
///
/// # Errors
/// The CDR log cannot be written.
pub fn feed(log: &cdr_log::Handle, sink: &SinkConfig, eraser: NumberEraser) -> Result<ServiceSpec, cdr_log::Error> {
    let opened = Box::new(LazySink(sink.clone(), None));
    Ok(log.sink_feed_service(feed_options(sink), Box::new(NumberErasingSink(opened, eraser)))?.0)
}

struct NumberErasingSink(Box<dyn Sink>, NumberEraser);

impl Sink for NumberErasingSink {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, cdr::Error> {
        let mut rows = Cow::Borrowed(rows);
        (self.1)(&mut rows);
        self.0.write(&rows)
    }
}

/// A sink that is opened at each write until that succeeds, because a file that it names may appear later.
struct LazySink(SinkConfig, Option<Box<dyn Sink>>);

impl Sink for LazySink {
    fn write(&mut self, rows: &[Cdr]) -> Result<Vec<RejectedRow>, cdr::Error> {
        let sink = self.1.take().map_or_else(|| self.0.open(), Ok).map_err(cdr::Error::Unavailable)?;
        self.1.insert(sink).write(rows)
    }
}

fn feed_options(sink: &SinkConfig) -> SinkFeedOptions {
    SinkFeedOptions { name: sink.name().to_owned(), batch_rows: sink.batch_rows(), interval: BATCH_INTERVAL }
}

/// Reports the feed's progress to the database, and returns the pause until the next report. The progress stops at the
/// first rejected row, so that no invoice is issued without it.
fn report_progress(store: &SqlStore, node: &str, feed: &SinkFeedHandle, rejected: &RejectedRowsFile) -> Duration {
    let Some(until) = feed.complete_until() else { return COMPLETENESS_REPORT_INTERVAL };
    match rejected.first_row_end_time().map(|first| store.report_progress(node, first.unwrap_or(until).min(until))) {
        Ok(Ok(())) => {}
        // The feed itself reports an outage.
        Ok(Err(error)) => tracing::debug!(%error, "cdr: failed to report this node's progress to the CDR database"),
        Err(error) => {
            tracing::warn!(%error, "cdr: failed to read the rejected CDRs; the CDR database counts as incomplete")
        }
    }
    COMPLETENESS_REPORT_INTERVAL
}
