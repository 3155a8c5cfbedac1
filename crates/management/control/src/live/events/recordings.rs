//! The event `recording.stored`. It follows from a call's final CDR row, which the collector keeps until the event is
//! published, so that a crash does not lose it.

use crate::live::Control;
use cdr::{Cdr, Column};
use events::Event;
use schema::EventType;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::{sleep, timeout};

/// The most recordings that wait for their event, and the most that are looked up at the same time.
const MAX_PENDING_RECORDING_EVENTS: usize = 20_000;
const MAX_CONCURRENT_RECORDING_LOOKUPS: usize = 8;
/// How often the storage is checked for the last audio, and asked again after a failure.
const RECORDING_STORED_POLL_INTERVAL: Duration = Duration::from_millis(50);
const RECORDING_LOOKUP_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How long a recording may be unreadable before its event is given up.
const UNREADABLE_RECORDING_TIMEOUT: Duration = Duration::from_secs(3600);

enum RecordingLookupState {
    /// With the call's ID.
    New(String),
    Locating(oneshot::Receiver<Event>),
    /// `None` if there is no recording.
    Located(Option<Event>),
}

/// The recordings whose events are not published yet, by their order in the CDR log.
pub(super) struct PendingRecordingEvents {
    control: Arc<Control>,
    lookups: Arc<Semaphore>,
    all: BTreeMap<u64, RecordingLookupState>,
    /// The number of the next recording.
    pub(super) next: u64,
}

impl PendingRecordingEvents {
    pub(super) fn new(control: Arc<Control>) -> Self {
        Self {
            control,
            lookups: Arc::new(Semaphore::new(MAX_CONCURRENT_RECORDING_LOOKUPS)),
            all: BTreeMap::new(),
            next: 0,
        }
    }

    /// Adds the recording of a finished CDR row, if it is the last of a recorded call.
    pub(super) fn add(&mut self, row: &Cdr) {
        if !row.is_final() || row.get(Column::Recording).is_empty() {
            return;
        }
        if self.all.len() >= MAX_PENDING_RECORDING_EVENTS {
            return metrics::counter!("tandem_events_lost_total").increment(1);
        }
        self.all.insert(self.next, RecordingLookupState::New(row.get(Column::CallId).to_owned()));
        self.next += 1;
    }

    /// Starts the new lookups, and takes the results of the others.
    pub(super) fn poll(&mut self) {
        for progress in self.all.values_mut() {
            match progress {
                RecordingLookupState::New(call) => {
                    let (sender, receiver) = oneshot::channel();
                    let locating = locate(Arc::clone(&self.control), Arc::clone(&self.lookups), std::mem::take(call));
                    supervise::spawn(deliver(locating, sender));
                    *progress = RecordingLookupState::Locating(receiver);
                }
                RecordingLookupState::Locating(receiver) => match receiver.try_recv() {
                    Err(oneshot::error::TryRecvError::Empty) => {}
                    result => *progress = RecordingLookupState::Located(result.ok()),
                },
                RecordingLookupState::Located(_) => {}
            }
        }
    }

    /// The events to publish. They stay until [`Self::forget_located`].
    pub(super) fn located(&self) -> impl Iterator<Item = Event> {
        self.all
            .values()
            .filter_map(|it| if let RecordingLookupState::Located(event) = it { event.clone() } else { None })
    }

    pub(super) fn forget_located(&mut self) {
        self.all.retain(|_, progress| !matches!(progress, RecordingLookupState::Located(_)));
    }

    /// Whether all recordings with a lower number have been announced.
    pub(super) fn has_none_before(&self, number: u64) -> bool {
        self.all.range(..number).next().is_none()
    }
}

/// Runs a lookup until it times out, or the collector stops.
async fn deliver(locating: impl Future<Output = Option<Event>>, mut sender: oneshot::Sender<Event>) {
    let result = tokio::select! {
        biased;
        () = sender.closed() => return,
        result = timeout(UNREADABLE_RECORDING_TIMEOUT, locating) => result,
    };
    match result {
        Ok(Some(event)) => _ = sender.send(event),
        Ok(None) => {}
        Err(_) => metrics::counter!("tandem_events_lost_total").increment(1),
    }
}

/// Waits until a call's recording is stored and can be read.
async fn locate(control: Arc<Control>, lookups: Arc<Semaphore>, call: String) -> Option<Event> {
    while control.parts.calls.recording_storage().is_none_or(|store| store.is_writing(&call)) {
        sleep(RECORDING_STORED_POLL_INTERVAL).await;
    }
    let timeline = loop {
        let permit = lookups.acquire().await;
        if let Ok(found) = control.locate_recording(&call).await {
            break found?.timeline;
        }
        drop(permit);
        sleep(RECORDING_LOOKUP_RETRY_DELAY).await;
    };
    let data = json!({
        "call_id": call,
        "started": api::show_time(timeline.started),
        "duration_ms": timeline.duration_ms,
        "recording": format!("/api/v1/calls/{call}/recording/audio"),
    });
    let event = Event::new(EventType::RecordingStored, (&call, ""), api::show_time(supervise::now().wall), &data);
    let view = control.parts.tables.view();
    let may_listen = |name: &&String| view.account(name).is_some_and(|it| it.rights().recordings != Some(false));
    Some(timeline.accounts.iter().filter(may_listen).fold(event, |event, account| event.visible_to(account, &data)))
}
