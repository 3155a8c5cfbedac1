//! The bounded queue in front of each stream. Overflow is dropped and counted, so senders never block.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::sync::{mpsc, oneshot};

/// The capacity of a queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimit {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
    /// The value of the `queue` label in the metric `queue_full_total`.
    pub(crate) name: &'static str,
}

/// The limits of the queue for heartbeats, leases and probes. A peer that leaves a hundred of them unread is stuck.
pub(crate) const CONTROL_QUEUE_LIMIT: QueueLimit = QueueLimit { messages: 128, bytes: 1 << 20, name: "mesh_control" };
/// The limits of the queue of inter-node messages to one node.
pub(crate) const MESSAGE_QUEUE_LIMIT: QueueLimit = QueueLimit { messages: 4096, bytes: 16 << 20, name: "mesh" };

/// The sending end of the bounded queue in front of a gRPC stream.
#[derive(Debug)]
pub(crate) struct StreamQueueSender<T> {
    to: mpsc::Sender<(T, usize)>,
    bytes: Arc<AtomicUsize>,
    limit: QueueLimit,
}

/// The receiving end of a bounded queue, read by a gRPC stream.
#[derive(Debug)]
pub(crate) struct StreamQueueReceiver<T> {
    from: mpsc::Receiver<(T, usize)>,
    bytes: Arc<AtomicUsize>,
}

/// Why something was not queued.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum EnqueueError {
    Full,
    Closed,
}

pub(crate) fn queue<T>(limit: QueueLimit) -> (StreamQueueSender<T>, StreamQueueReceiver<T>) {
    let (to, from) = mpsc::channel(limit.messages);
    let bytes = Arc::new(AtomicUsize::new(0));
    (StreamQueueSender { to, bytes: Arc::clone(&bytes), limit }, StreamQueueReceiver { from, bytes })
}

impl<T> StreamQueueSender<T> {
    /// Queues an item whose body has `size` bytes.
    pub(crate) fn push(&self, item: T, size: usize) -> Result<(), EnqueueError> {
        if self.bytes.fetch_add(size, Ordering::Relaxed) + size > self.limit.bytes {
            self.bytes.fetch_sub(size, Ordering::Relaxed);
            return Err(self.full());
        }
        self.to.try_send((item, size)).map_err(|error| {
            self.bytes.fetch_sub(size, Ordering::Relaxed);
            match error {
                mpsc::error::TrySendError::Full(_) => self.full(),
                mpsc::error::TrySendError::Closed(_) => EnqueueError::Closed,
            }
        })
    }

    fn full(&self) -> EnqueueError {
        metrics::counter!("tandem_queue_full_total", "queue" => self.limit.name).increment(1);
        EnqueueError::Full
    }
}

impl<T> Clone for StreamQueueSender<T> {
    fn clone(&self) -> Self {
        Self { to: self.to.clone(), bytes: Arc::clone(&self.bytes), limit: self.limit }
    }
}

impl<T> StreamQueueReceiver<T> {
    /// The next item, for a reader on this node.
    pub(crate) async fn next(&mut self) -> Option<T> {
        let (item, size) = self.from.recv().await?;
        self.bytes.fetch_sub(size, Ordering::Relaxed);
        Some(item)
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.from.poll_recv(cx).map(|next| {
            next.map(|(item, size)| {
                self.bytes.fetch_sub(size, Ordering::Relaxed);
                item
            })
        })
    }
}

/// The client's request stream.
impl<T> tokio_stream::Stream for StreamQueueReceiver<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        self.poll(cx)
    }
}

/// The server's response stream. It ends with the task that reads the requests, even if others still hold a sender.
/// Otherwise the client would keep sending requests that nothing reads.
#[derive(Debug)]
pub(crate) struct ResponseStream<T> {
    replies: StreamQueueReceiver<T>,
    /// `None` once the task has ended.
    reader: Option<oneshot::Receiver<Infallible>>,
}

/// Held by the task that reads a stream's requests.
pub(crate) type RequestReaderGuard = oneshot::Sender<Infallible>;

impl<T> ResponseStream<T> {
    pub(crate) fn new(replies: StreamQueueReceiver<T>) -> (Self, RequestReaderGuard) {
        let (guard, reader) = oneshot::channel();
        (Self { replies, reader: Some(reader) }, guard)
    }
}

impl<T> tokio_stream::Stream for ResponseStream<T> {
    type Item = Result<T, tonic::Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.reader.as_mut().is_some_and(|reader| Pin::new(reader).poll(cx).is_ready()) {
            self.reader = None;
            // What is queued is still sent.
            self.replies.from.close();
        }
        self.replies.poll(cx).map(|next| next.map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SMALL_LIMIT: QueueLimit = QueueLimit { messages: 2, bytes: 10, name: "test" };

    #[tokio::test]
    async fn response_stream_ends_with_its_reader_although_a_sender_remains() {
        use tokio_stream::StreamExt as _;
        let (replies, outgoing) = queue(SMALL_LIMIT);
        let (mut stream, reader) = ResponseStream::new(outgoing);
        assert_eq!(replies.push(1, 0), Ok(()));
        drop(reader);
        assert_eq!(stream.next().await.and_then(Result::ok), Some(1));
        assert_eq!(replies.push(2, 0), Err(EnqueueError::Closed));
        assert!(stream.next().await.is_none());
    }

    #[tokio::test]
    async fn queue_limits_messages_and_bytes_and_frees_capacity_when_read() {
        let (queue, mut outgoing) = queue(SMALL_LIMIT);
        assert_eq!(queue.push(1, 11), Err(EnqueueError::Full), "too heavy");
        assert_eq!(queue.push(1, 6), Ok(()));
        assert_eq!(queue.push(2, 6), Err(EnqueueError::Full), "too heavy together");
        assert_eq!(queue.push(2, 4), Ok(()));
        assert_eq!(queue.push(3, 0), Err(EnqueueError::Full), "too many");
        assert_eq!(outgoing.next().await, Some(1));
        assert_eq!(queue.push(3, 6), Ok(()));
        drop(outgoing);
        assert_eq!(queue.push(4, 0), Err(EnqueueError::Closed));
    }
}
