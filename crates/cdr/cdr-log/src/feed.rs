//! Feeds a [`Sink`] from the CDR log, on its own thread and with its own cursor, so that a sink that is down or slow
//! affects neither calls nor other sinks.

use crate::csv_row::CsvRowBuffers;
use crate::error::Error;
use crate::finished_row::OriginNode;
use crate::outbox::Outbox;
use crate::outbox::reader::ReaderCursor;
use crate::rejected::RejectedRowsFile;
use crate::{Handle, to_gauge_value};
use cdr::{Cdr, RejectedRow, Sink};
use parking_lot::Mutex;
use primitives::backoff::Backoff;
use primitives::clock::Wall;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use supervise::{InterruptibleSleeper, ServiceSpec};

/// The first and the longest delay before a failed batch is retried.
const MIN_SINK_RETRY_DELAY: Duration = Duration::from_millis(250);
const MAX_SINK_RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long a stopping feed may take to deliver its last rows.
const SINK_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// How a sink is fed.
#[derive(Clone, Debug)]
pub struct SinkFeedOptions {
    /// The name of the sink's cursor, metrics and file of rejected rows.
    pub name: String,
    /// The most rows per [`Sink::write`].
    pub batch_rows: usize,
    /// How long rows are collected once the sink has caught up.
    pub interval: Duration,
}

/// A handle to a feed's progress.
pub struct SinkFeedHandle {
    progress: Arc<SinkFeedProgress>,
}

#[derive(Clone, Copy)]
struct SinkPosition {
    /// The first row that the sink does not have.
    cursor: u64,
    /// See [`SinkFeedHandle::complete_until`].
    complete_until: Option<Wall>,
}

/// How far a sink has been fed.
pub(crate) struct SinkFeedProgress {
    name: String,
    started: Wall,

    position: Mutex<SinkPosition>,
    /// The last published lag, which can be read while the log is blocked on its disk.
    lag_rows: AtomicU64,
}

impl SinkFeedHandle {
    /// The time before which the sink has every row that entered this node's log; `None` until the sink has caught up
    /// once in this process.
    #[must_use]
    pub fn complete_until(&self) -> Option<Wall> {
        self.progress.position.lock().complete_until
    }
}

impl SinkFeedProgress {
    /// Publishes the lag. The feed's own thread cannot, because it may be blocked in its sink.
    pub(crate) fn publish_lag(&self, outbox: &Outbox) {
        let SinkPosition { cursor, complete_until } = *self.position.lock();
        let (rows, unreplicated) = {
            let state = outbox.lock_state();
            (state.log.next_row_number().saturating_sub(cursor), state.count_rows_beyond_replica(cursor))
        };
        self.lag_rows.store(rows, Ordering::Relaxed);
        let behind = supervise::now().wall.0.saturating_sub(complete_until.unwrap_or(self.started).0);
        let seconds = if rows == 0 { 0.0 } else { to_gauge_value(behind) / 1_000.0 };
        metrics::gauge!("tandem_cdr_sink_lag_rows", "sink" => self.name.clone()).set(to_gauge_value(rows));
        metrics::gauge!("tandem_cdr_sink_lag_seconds", "sink" => self.name.clone()).set(seconds);
        metrics::gauge!("tandem_cdr_sink_unreplicated_rows", "sink" => self.name.clone())
            .set(to_gauge_value(unreplicated));
    }
}

impl Handle {
    /// Declares the service that writes every finished row to `sink` at least once, in log order, including the rows
    /// inherited from removed nodes. A new sink starts with the rows that are not in a CSV file yet. Stopping the
    /// service delivers the last rows, for at most two seconds. The cursor stays until [`Handle::remove_sinks`].
    ///
    /// # Errors
    /// [`Error::Storage`] if the cursor cannot be stored.
    pub fn sink_feed_service(
        &self,
        options: SinkFeedOptions,
        sink: Box<dyn Sink>,
    ) -> Result<(ServiceSpec, SinkFeedHandle), Error> {
        let mut feeder = SinkFeeder::open(Arc::clone(&self.outbox), options, sink)?;
        let progress = Arc::clone(&feeder.progress);
        self.feeds.lock().push(Arc::downgrade(&progress));
        let feed = SinkFeedHandle { progress: Arc::clone(&progress) };
        let service = ServiceSpec::thread(&format!("sink:{}", progress.name), SINK_SHUTDOWN_TIMEOUT, move |sleeper| {
            feeder.run_feed(sleeper)
        });
        Ok((service.with_queue(move || progress.lag_rows.load(Ordering::Relaxed)), feed))
    }

    /// The rows that a configured sink has rejected on this node.
    #[must_use]
    pub fn rejected_rows_file(&self, sink: &str) -> RejectedRowsFile {
        RejectedRowsFile::new(&self.outbox.options.data_dir, sink)
    }

    /// Deletes the cursors of the sinks whose names `is_removed` selects, so that no rows are kept for them.
    ///
    /// # Errors
    /// [`Error::Storage`].
    pub fn remove_sinks(&self, is_removed: impl Fn(&str) -> bool) -> Result<(), Error> {
        self.outbox.lock_state().remove_sinks(is_removed)
    }
}

/// The log's next row number at some time. Once the cursor reaches it, the sink is complete until that time.
#[derive(Clone, Copy)]
struct CompletenessGoal {
    next_row: u64,
    at: Wall,
}

/// The state of a feed's thread.
pub(crate) struct SinkFeeder {
    outbox: Arc<Outbox>,
    options: SinkFeedOptions,
    sink: Box<dyn Sink>,
    reader: ReaderCursor,
    progress: Arc<SinkFeedProgress>,
    goal: Option<CompletenessGoal>,
    /// The batch at the cursor, if it was read while the sink wrote the one before.
    prefetched_batch: Option<SinkBatch>,
}

/// Rows from the log, for one [`Sink::write`].
struct SinkBatch {
    rows: Vec<Cdr>,
    /// The position after the rows.
    reader: ReaderCursor,
    /// Whether more rows are ready.
    has_more: bool,
}

impl SinkBatch {
    fn read_from_log(outbox: &Outbox, mut reader: ReaderCursor, most_rows: usize) -> Result<Self, Error> {
        let own = OriginNode { node: (*outbox.options.node).into(), site: (*outbox.options.site).into() };
        let bound = outbox.sync_and_get_readable_row_limit(true)?;
        let mut line = CsvRowBuffers::default();
        let mut rows = Vec::new();
        let mut has_more = false;
        outbox.read_finished_rows(&mut reader, bound, |row| {
            has_more = rows.len() >= most_rows;
            if !has_more {
                rows.extend(row.cached_columns(&own, &mut line));
            }
            !has_more
        })?;
        if !has_more {
            // Row numbers have gaps after a disk was restored from an older image.
            reader.skip_to(bound);
        }
        Ok(Self { rows, reader, has_more })
    }
}

impl SinkFeeder {
    pub(crate) fn open(outbox: Arc<Outbox>, options: SinkFeedOptions, sink: Box<dyn Sink>) -> Result<Self, Error> {
        let cursor = outbox.lock_state().open_sink(&options.name)?;
        let name = options.name.clone();
        let started = supervise::now().wall;
        // Alerts see an increase only in a counter that exists beforehand.
        metrics::counter!("tandem_cdr_sink_rejected_total", "sink" => name.clone()).increment(0);
        let progress = Arc::new(SinkFeedProgress {
            name,
            started,
            position: Mutex::new(SinkPosition { cursor, complete_until: None }),
            lag_rows: AtomicU64::new(0),
        });
        Ok(Self {
            outbox,
            options,
            sink,
            reader: ReaderCursor::starting_at(cursor),
            progress,
            goal: None,
            prefetched_batch: None,
        })
    }

    fn run_feed(&mut self, sleeper: &InterruptibleSleeper) {
        let sink = self.options.name.clone();
        let mut retry = Backoff::new(MIN_SINK_RETRY_DELAY, MAX_SINK_RETRY_DELAY);
        loop {
            let pause = match self.deliver_batch() {
                Ok(has_more) => {
                    if retry.has_failed() {
                        retry.reset();
                        tracing::info!(sink, "cdr: the sink accepts CDRs again");
                    }
                    if has_more { Duration::ZERO } else { self.options.interval }
                }
                Err(error) => {
                    metrics::counter!("tandem_cdr_sink_failures_total", "sink" => sink.clone()).increment(1);
                    tracing::warn!(sink, error, "cdr: failed to write to a sink; keeping its CDRs and retrying");
                    retry.next_delay()
                }
            };
            if !sleeper.sleep(pause) {
                break;
            }
        }
        if !retry.has_failed()
            && let Err(error) = self.deliver_batch()
        {
            tracing::warn!(sink, error, "cdr: failed to write to a sink; its CDRs follow after the restart");
        }
    }

    /// Writes one batch and advances the cursor. Returns whether more rows are ready.
    pub(crate) fn deliver_batch(&mut self) -> Result<bool, String> {
        let now = supervise::now().wall;
        let next_row = self.outbox.next_row_number();
        let goal = *self.goal.get_or_insert(CompletenessGoal { next_row, at: now });
        let mut has_more = false;
        if self.reader.next_row_number() < next_row {
            let read = || SinkBatch::read_from_log(&self.outbox, self.reader.clone(), self.options.batch_rows);
            let batch = self.prefetched_batch.take().map_or_else(read, Ok).map_err(|error| error.to_string())?;
            let ahead = self.write_and_read_ahead(&batch)?;
            let cursor = batch.reader.next_row_number();
            self.outbox
                .lock_state()
                .store_sink_cursor(&self.options.name, cursor)
                .map_err(|error| error.to_string())?;
            has_more = batch.has_more;
            self.reader = batch.reader;
            self.prefetched_batch = ahead;
        }
        let mut position = self.progress.position.lock();
        position.cursor = self.reader.next_row_number();
        if position.cursor >= goal.next_row {
            if position.cursor >= next_row {
                position.complete_until = Some(now);
                self.goal = None;
            } else {
                position.complete_until = Some(goal.at);
                self.goal = Some(CompletenessGoal { next_row, at: now });
            }
        }
        Ok(has_more)
    }

    /// Writes a batch. During a backlog, a second thread reads the next one meanwhile, so that decoding rows and
    /// waiting for the sink overlap. If that fails, the next delivery reads the batch again and reports the error.
    fn write_and_read_ahead(&mut self, batch: &SinkBatch) -> Result<Option<SinkBatch>, String> {
        let outbox = Arc::clone(&self.outbox);
        let most_rows = self.options.batch_rows;
        std::thread::scope(|scope| {
            let read = || SinkBatch::read_from_log(&outbox, batch.reader.clone(), most_rows).ok();
            let reading = batch.has_more.then(|| std::thread::Builder::new().spawn_scoped(scope, read).ok()).flatten();
            if !batch.rows.is_empty() {
                self.write_to_sink(&batch.rows)?;
            }
            Ok(reading.and_then(|thread| thread.join().ok()?))
        })
    }

    fn write_to_sink(&mut self, rows: &[Cdr]) -> Result<(), String> {
        let rejected = self.sink.write(rows).map_err(|error| error.to_string())?;
        if !rejected.is_empty() {
            self.set_aside_rejected_rows(rows, &rejected)
                .map_err(|error| format!("cannot save rejected CDRs: {error}"))?;
        }
        let stored = rows.len().saturating_sub(rejected.len()) as u64;
        metrics::counter!("tandem_cdr_sink_rows_total", "sink" => self.options.name.clone()).increment(stored);
        Ok(())
    }

    fn set_aside_rejected_rows(&self, rows: &[Cdr], rejected: &[RejectedRow]) -> std::io::Result<()> {
        let sink = &self.options.name;
        let file = RejectedRowsFile::new(&self.outbox.options.data_dir, sink);
        file.append_rejected_rows(rows, rejected)?;
        metrics::counter!("tandem_cdr_sink_rejected_total", "sink" => sink.clone()).increment(rejected.len() as u64);
        tracing::error!(sink, rows = rejected.len(), file = %file.path.display(), "cdr: a sink rejected CDRs; they are set aside");
        Ok(())
    }
}
