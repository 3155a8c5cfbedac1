//! Writes the SIP traces of ended calls to disk, and reads them back. They are stored as the API's JSON, which every
//! later release can read, unlike the format in memory.

use super::local::LocalResponder;
use call::CallId;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use supervise::{InterruptibleSleeper, PanicSafeBatch, ServiceSpec};
use switch::trace::disk::{DiskOptions, DiskStore};
use tokio::sync::Semaphore;

/// The interval at which traces are written.
const TRACE_WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval at which old traces are deleted, and at which a failure is logged at most.
const TRACE_EXPIRY_INTERVAL: Duration = Duration::from_secs(60);
/// How long a stopping node waits for the queued traces to be written.
const TRACE_FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// Limits the blocking threads that scan the index files.
static TRACE_LOOKUP_PERMITS: Semaphore = Semaphore::const_new(2);

/// Serves the traces that are on disk. The returned service adds those of the calls that end from now on.
pub(super) fn service(local: Arc<LocalResponder>, options: DiskOptions) -> ServiceSpec {
    let (disk, mut backlog) = (local.parts.traces.keep_on_disk(options), PanicSafeBatch::default());
    ServiceSpec::thread("traces", TRACE_FLUSH_TIMEOUT, move |sleeper| write(&local, &disk, &mut backlog, sleeper))
}

fn write(
    local: &LocalResponder,
    disk: &DiskStore,
    backlog: &mut PanicSafeBatch<CallId>,
    sleeper: &InterruptibleSleeper,
) {
    let (mut expired, mut failure) = (None::<Instant>, None);
    loop {
        let is_last = !sleeper.sleep(TRACE_WRITE_INTERVAL);
        let now = SystemTime::UNIX_EPOCH + Duration::from_millis(local.policy.clock.for_deletion().0);
        let save = |id| {
            let written = local.part_of_call(id, None, true).map(|call| {
                let json = serde_json::to_vec(&call)?;
                disk.write(id, &json, now)
            });
            let result = if matches!(written, Some(Ok(()))) { "written" } else { "lost" };
            metrics::counter!("tandem_ladders_saved_total", "result" => result).increment(1);
            failure = written.and_then(Result::err).or(failure.take());
        };
        backlog.process(|| disk.take_waiting(), save);
        if expired.is_none_or(|at| at.elapsed() >= TRACE_EXPIRY_INTERVAL) {
            expired = Some(Instant::now());
            if let Some(error) = failure.take().or(disk.expire(now).err()) {
                tracing::warn!(%error, "traces: failed to write or delete SIP traces; check the disk of data_dir");
            }
        }
        if is_last {
            return;
        }
    }
}

impl LocalResponder {
    /// This node's part of a call whose trace is only on disk.
    pub(super) async fn saved_call(&self, id: CallId, messages: bool) -> Option<api::Call> {
        let disk = self.parts.traces.disk()?;
        let slot = TRACE_LOOKUP_PERMITS.acquire().await.ok()?;
        let lookup = tokio::task::spawn_blocking(move || {
            let _slot = slot;
            disk.find(id)
        });
        let mut call: api::Call = serde_json::from_slice(&lookup.await.ok()??).ok()?;
        if !messages {
            call.ladder.iter_mut().for_each(|step| (step.message, step.message_base64) = (None, None));
        }
        Some(call)
    }
}
