//! The measured loss and bandwidth of the link to another node, for `tandem doctor`.

use net::tcp::{SegmentCounts, count_segments};
use parking_lot::Mutex;
use std::io;
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Instant;

/// The bandwidth that a cluster needs between two sites, in bits per second (docs/deploy/sizing.md).
pub const REQUIRED_BITS_PER_SECOND: u64 = 3_000_000;
/// What a measurement must reach on such a link, after headers and other traffic.
pub(crate) const SUFFICIENT_BITS_PER_SECOND: u64 = REQUIRED_BITS_PER_SECOND / 4 * 3;
/// The counts are halved at this number of segments, so that they describe the last minutes.
const LOSS_WINDOW_SEGMENTS: u64 = 10_000;
const SEGMENT_SAMPLE_INTERVAL: Duration = Duration::from_secs(5);

/// The quality of the link to one node, in the direction towards it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LinkQuality {
    /// The TCP segments recently sent with heartbeats, Raft and calls' messages. Bulk data is not counted, because it
    /// causes losses itself.
    pub sent_segments: u64,
    /// How many of them were retransmissions.
    pub retransmitted_segments: u64,
    /// The throughput in bits per second, if two measurements in a row were short of the requirement.
    pub low_bandwidth: Option<u64>,
}

/// Collects a link's quality across its connections.
#[derive(Debug, Default)]
pub struct LinkMeter(Mutex<LinkQuality>);

impl LinkMeter {
    pub(crate) fn read(&self) -> LinkQuality {
        *self.0.lock()
    }

    pub(crate) fn set_low_bandwidth(&self, bits_per_second: Option<u64>) {
        self.0.lock().low_bandwidth = bits_per_second;
    }

    fn add_segments(&self, before: SegmentCounts, after: SegmentCounts) {
        let mut quality = self.0.lock();
        quality.sent_segments += u64::from(after.sent.wrapping_sub(before.sent));
        quality.retransmitted_segments += u64::from(after.retransmitted.wrapping_sub(before.retransmitted));
        while quality.sent_segments > LOSS_WINDOW_SEGMENTS {
            quality.sent_segments /= 2;
            quality.retransmitted_segments /= 2;
        }
    }
}

/// A connection that reports its retransmissions while it is written to.
pub(crate) struct MeteredStream {
    stream: TcpStream,
    meter: Arc<LinkMeter>,
    counts: SegmentCounts,
    sampled_at: Instant,
}

impl MeteredStream {
    pub(crate) fn new(stream: TcpStream, meter: Arc<LinkMeter>) -> Self {
        Self { stream, meter, counts: SegmentCounts::default(), sampled_at: Instant::now() }
    }

    fn sample_if_due(&mut self) {
        if self.sampled_at.elapsed() < SEGMENT_SAMPLE_INTERVAL {
            return;
        }
        self.sampled_at = Instant::now();
        if let Some(counts) = count_segments(self.stream.as_fd()) {
            self.meter.add_segments(self.counts, counts);
            self.counts = counts;
        }
    }
}

impl AsyncRead for MeteredStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for MeteredStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.sample_if_due();
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.sample_if_due();
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_losses_fade_and_counters_may_wrap() {
        let meter = LinkMeter::default();
        let mut counts = SegmentCounts { sent: u32::MAX - 10, retransmitted: 0 };
        let mut send = |retransmitted: u32| {
            let before = counts;
            counts.sent = counts.sent.wrapping_add(5_000);
            counts.retransmitted += retransmitted;
            meter.add_segments(before, counts);
            meter.read()
        };
        assert_eq!(send(100), LinkQuality { sent_segments: 5_000, retransmitted_segments: 100, low_bandwidth: None });
        let later = (0..8).map(|_| send(0)).last().expect("eight samples");
        assert!(later.retransmitted_segments <= 3, "{later:?}");
    }
}
