//! A value that is read again and again for as long as any page asks for it.
//!
//! All consoles share one reading, so twenty of them cost the cluster no more than one, and a page never waits for a
//! node that has just failed.

use api::Problem;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::Instant;

/// The most keys that are read at a time. A further one replaces the one that was asked for least recently.
const MAX_POLL_CACHE_KEYS: usize = 16;
/// How many times as long as a reading took the reader then rests, which bounds its share of a CPU.
const POLL_PAUSE_FACTOR: u32 = 20;

/// The result of one reading.
pub(super) type PollResult<T> = Result<Arc<T>, Problem>;

/// Reads a value on a blocking thread, given the previous one.
pub(super) type PollFn<T> = Arc<dyn Fn(&Handle, Option<&T>) -> Result<T, Problem> + Send + Sync>;

/// The timing of a [`PollCache`] value.
#[derive(Clone, Copy)]
pub(super) struct PollTiming {
    /// The shortest and the longest rest between readings.
    pub(super) rest: (Duration, Duration),
    /// How long reading goes on after the last request.
    pub(super) linger: Duration,
    /// How long a request waits for the first reading.
    pub(super) wait: Duration,
}

struct PollEntry<T> {
    latest: watch::Receiver<Option<PollResult<T>>>,
    asked: Instant,
}

type PollEntries<T> = Arc<Mutex<HashMap<String, PollEntry<T>>>>;

/// The latest reading per key.
pub(super) struct PollCache<T>(PollEntries<T>);

impl<T> Default for PollCache<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: Send + Sync + 'static> PollCache<T> {
    /// The latest reading; `None` while the first one is still under way. `reader` is used only if none is running.
    pub(super) async fn get(&self, key: &str, pace: PollTiming, reader: PollFn<T>) -> Option<PollResult<T>> {
        let mut latest = {
            let (mut watches, asked) = (self.0.lock(), Instant::now());
            watches.retain(|_, watch| watch.latest.has_changed().is_ok());
            if watches.len() >= MAX_POLL_CACHE_KEYS && !watches.contains_key(key) {
                let oldest = watches.values().map(|watch| watch.asked).min();
                watches.retain(|_, watch| Some(watch.asked) != oldest);
            }
            let watch = watches.entry(key.to_owned()).or_insert_with(|| {
                let (publish, latest) = watch::channel(None);
                tokio::spawn(keep_reading(Arc::clone(&self.0), key.to_owned(), pace, reader, publish));
                PollEntry { latest, asked }
            });
            watch.asked = asked;
            watch.latest.clone()
        };
        tokio::time::timeout(pace.wait, latest.wait_for(Option::is_some)).await.ok()?.ok()?.clone()
    }
}

async fn keep_reading<T: Send + Sync + 'static>(
    watches: PollEntries<T>,
    key: String,
    PollTiming { rest: (shortest, longest), linger, .. }: PollTiming,
    reader: PollFn<T>,
    publish: watch::Sender<Option<PollResult<T>>>,
) {
    let mut previous: Option<Arc<T>> = None;
    while !publish.is_closed() {
        let (began, reader) = (Instant::now(), Arc::clone(&reader));
        let read = move || reader(&Handle::current(), previous.as_deref()).map(Arc::new);
        let Ok(reading) = tokio::task::spawn_blocking(read).await else { return };
        previous = reading.as_ref().ok().cloned();
        publish.send_replace(Some(reading));
        tokio::time::sleep((began.elapsed() * POLL_PAUSE_FACTOR).clamp(shortest, longest)).await;
        let mut watches = watches.lock();
        if watches.get(&key).is_some_and(|watch| watch.asked.elapsed() > linger) {
            watches.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_requests_share_one_reader_which_stops_when_they_do() {
        let hour = Duration::from_secs(3_600);
        let (watched, readings) = (PollCache::default(), Arc::new(Mutex::new(0)));
        let counted = Arc::clone(&readings);
        let reader: PollFn<()> = Arc::new(move |_, _| {
            *counted.lock() += 1;
            Ok(())
        });
        for _ in 0..20 {
            let reading =
                watched.get("", PollTiming { rest: (hour, hour), linger: hour, wait: hour }, reader.clone()).await;
            assert!(reading.unwrap().is_ok());
        }
        assert_eq!(*readings.lock(), 1);
        let brief = PollTiming { rest: (Duration::from_millis(1), hour), linger: Duration::ZERO, wait: hour };
        watched.get("brief", brief, reader).await;
        while watched.0.lock().contains_key("brief") {
            tokio::task::yield_now().await;
        }
        assert_eq!(*readings.lock(), 2);
    }
}
