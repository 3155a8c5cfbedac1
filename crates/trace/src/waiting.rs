//! The queue for a collector. It outlives its exporter, so a restarted exporter resumes it.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::sleep;

/// How often it is looked whether an earlier exporter has ended.
const BACK: Duration = Duration::from_millis(20);

/// The end that is put back.
type Taken<T> = Arc<Mutex<Option<Receiver<T>>>>;

/// A bounded queue whose receiver passes from one exporter to the next.
pub(crate) struct Waiting<T> {
    sender: Sender<T>,
    taken: Taken<T>,
}

impl<T> Clone for Waiting<T> {
    fn clone(&self) -> Self {
        Self { sender: self.sender.clone(), taken: Arc::clone(&self.taken) }
    }
}

impl<T> Waiting<T> {
    /// With room for so many.
    pub(crate) fn new(room: usize) -> Self {
        let (sender, taken) = channel(room);
        Self { sender, taken: Arc::new(Mutex::new(Some(taken))) }
    }

    /// Adds one more; `false` if there is no room. Nobody waits for any.
    pub(crate) fn put(&self, one: T) -> bool {
        self.sender.try_send(one).is_ok()
    }

    /// The receiving end. An earlier exporter puts it back at its end, which may be a moment after its successor
    /// begins.
    pub(crate) async fn take(&self) -> Held<T> {
        loop {
            let receiver = self.taken.lock().take();
            if receiver.is_some() {
                return Held { taken: Arc::clone(&self.taken), receiver };
            }
            sleep(BACK).await;
        }
    }

    /// Everything that waits, for whoever tests.
    #[cfg(test)]
    pub(crate) fn drain(&self) -> Vec<T> {
        let mut taken = self.taken.lock();
        let receiver = taken.as_mut().expect("nobody has it");
        std::iter::from_fn(|| receiver.try_recv().ok()).collect()
    }
}

/// The receiving end, which goes back when its task ends, however that is.
pub(crate) struct Held<T> {
    taken: Taken<T>,
    receiver: Option<Receiver<T>>,
}

impl<T> Held<T> {
    pub(crate) fn receiver(&mut self) -> &mut Receiver<T> {
        self.receiver.as_mut().expect("it is here until this is dropped")
    }
}

impl<T> Drop for Held<T> {
    fn drop(&mut self) {
        *self.taken.lock() = self.receiver.take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn whoever_comes_next_goes_on_where_the_last_one_ended() {
        let waiting = Waiting::new(3);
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
