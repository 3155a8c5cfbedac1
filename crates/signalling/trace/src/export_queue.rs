//! The queue for a collector. It outlives its exporter, so a restarted exporter resumes it.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::sleep;

/// Poll interval while waiting for the previous exporter to return the receiver.
const EXPORTER_HANDOVER_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The slot that holds the receiver between exporters.
type ExportReceiverSlot<T> = Arc<Mutex<Option<Receiver<T>>>>;

/// A bounded queue whose receiver passes from one exporter to the next.
pub(crate) struct ExportQueue<T> {
    sender: Sender<T>,
    taken: ExportReceiverSlot<T>,
}

impl<T> Clone for ExportQueue<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), taken: Arc::clone(&self.taken) }
    }
}

impl<T> ExportQueue<T> {
    /// Creates a queue with capacity `room`.
    pub(crate) fn new(room: usize) -> Self {
        let (sender, taken) = channel(room);
        Self { sender, taken: Arc::new(Mutex::new(Some(taken))) }
    }

    /// Queues an item without blocking. Returns `false` if the queue is full.
    pub(crate) fn put(&self, one: T) -> bool {
        self.sender.try_send(one).is_ok()
    }

    /// Takes the receiver, waiting for the previous exporter to return it. That exporter may end shortly after its
    /// successor starts.
    pub(crate) async fn take(&self) -> ExportReceiverGuard<T> {
        loop {
            let receiver = self.taken.lock().take();
            if receiver.is_some() {
                return ExportReceiverGuard { taken: Arc::clone(&self.taken), receiver };
            }
            sleep(EXPORTER_HANDOVER_POLL_INTERVAL).await;
        }
    }

    /// Removes and returns all queued items, for tests.
    #[cfg(test)]
    pub(crate) fn drain(&self) -> Vec<T> {
        let mut taken = self.taken.lock();
        let receiver = taken.as_mut().expect("nobody has it");
        std::iter::from_fn(|| receiver.try_recv().ok()).collect()
    }
}

/// A guard that returns the receiver to the queue, however its task ends.
pub(crate) struct ExportReceiverGuard<T> {
    taken: ExportReceiverSlot<T>,
    receiver: Option<Receiver<T>>,
}

impl<T> ExportReceiverGuard<T> {
    pub(crate) fn receiver(&mut self) -> &mut Receiver<T> {
        self.receiver.as_mut().expect("it is here until this is dropped")
    }
}

impl<T> Drop for ExportReceiverGuard<T> {
    fn drop(&mut self) {
        *self.taken.lock() = self.receiver.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_next_reader_resumes_where_the_last_one_ended() {
        let waiting = ExportQueue::new(3);
        assert!((1..=3).all(|number| waiting.put(number)) && !waiting.put(4), "there is room for three");
        let mut first = waiting.take().await;
        assert_eq!(first.receiver().recv().await, Some(1));
        let next = tokio::spawn({
            let waiting = waiting.clone();
            async move { waiting.take().await.receiver().recv().await }
        });
        tokio::task::yield_now().await;
        assert!(!next.is_finished(), "the first one still has it");
        drop(first);
        assert_eq!(next.await.expect("it ends"), Some(2));
        assert_eq!(waiting.drain(), [3]);
    }
}
