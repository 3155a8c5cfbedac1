//! The newest events of each origin, in memory. Readers that keep up share them, and need no thread for the disk.

use crate::event::Event;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most bytes of all origins together, counted as on the disk. That is about a second at 1,000 CPS.
const MAX_RECENT_EVENT_BYTES: usize = 1 << 20;

/// An event with its sequence number.
#[derive(Clone, Debug)]
pub(crate) struct StoredEvent {
    pub(crate) sequence: u64,
    pub(crate) event: Arc<Event>,
    /// Its size on the disk.
    pub(crate) bytes: usize,
}

#[derive(Default)]
pub(super) struct RecentEvents {
    origins: BTreeMap<String, RecentRun>,
    bytes: usize,
}

/// All stored events of an origin with a sequence number above `after`.
struct RecentRun {
    after: u64,
    events: VecDeque<StoredEvent>,
}

impl RecentEvents {
    /// Adds the event that follows the sequence number `previous` in its origin.
    pub(super) fn push(&mut self, origin: &str, previous: u64, stored: StoredEvent) {
        self.bytes += stored.bytes;
        let run = self.origins.entry(origin.to_owned());
        run.or_insert_with(|| RecentRun { after: previous, events: VecDeque::new() }).events.push_back(stored);
        while self.bytes > MAX_RECENT_EVENT_BYTES {
            let filled = self.origins.values_mut().filter(|run| !run.events.is_empty());
            let Some(run) = filled.min_by_key(|run| run.after) else { return };
            let Some(oldest) = run.events.pop_front() else { return };
            run.after = oldest.sequence;
            self.bytes -= oldest.bytes;
        }
    }

    /// An origin's events after a sequence number; `None` if some of them are only on the disk.
    pub(super) fn after(&self, origin: &str, sequence: u64) -> Option<impl Iterator<Item = &StoredEvent>> {
        let run = self.origins.get(origin).filter(|run| run.after <= sequence)?;
        Some(run.events.range(run.events.partition_point(|stored| stored.sequence <= sequence)..))
    }
}
