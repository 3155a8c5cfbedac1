//! Worker counters, published once per loop iteration, and their totals.

use crate::DropReason;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const DROP_REASON_COUNT: usize = DropReason::ALL.len();

/// A snapshot of the relay's metrics, summed over its workers. Counters are cumulative since startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetricsSnapshot {
    /// Sessions that hold ports.
    pub sessions: u64,
    /// Free port pairs across all addresses.
    pub free_pairs: u64,
    /// RTP and RTCP packets forwarded.
    pub packets: u64,
    /// Those of `packets` that the kernel forwarded.
    pub kernel_packets: u64,
    /// Bytes forwarded.
    pub bytes: u64,
    /// RTP packets that were missing by sequence number.
    pub lost: u64,
    /// Dropped packets by reason, in the order of [`DropReason::ALL`].
    pub drops: [u64; DROP_REASON_COUNT],
    /// Allocations that failed for lack of ports.
    pub exhausted: u64,
    /// Commands rejected because a worker's queue was full.
    pub refused: u64,
    /// CPU time of the worker threads, up to a second old.
    pub cpu: Duration,
}

impl MetricsSnapshot {
    /// The number of packets dropped for `reason`.
    #[must_use]
    pub const fn dropped(&self, reason: DropReason) -> u64 {
        self.drops[reason as usize]
    }
}

/// A worker's local counts before they are published.
#[derive(Clone, Copy, Default)]
pub(crate) struct UnpublishedWorkerCounters {
    pub(crate) packets: u64,
    pub(crate) kernel_packets: u64,
    pub(crate) bytes: u64,
    pub(crate) lost: u64,
    pub(crate) drops: [u64; DROP_REASON_COUNT],
    pub(crate) dropped_any: bool,
}

impl UnpublishedWorkerCounters {
    pub(crate) fn forwarded(&mut self, bytes: usize) {
        self.packets += 1;
        self.bytes += bytes as u64;
    }

    pub(crate) fn forwarded_by_kernel(&mut self, bytes: usize) {
        self.forwarded(bytes);
        self.kernel_packets += 1;
    }

    pub(crate) fn dropped(&mut self, reason: DropReason) {
        self.drops[reason as usize] += 1;
        self.dropped_any = true;
    }
}

/// The counters of one relay worker. Only that worker updates them, except for `sessions`.
#[derive(Default)]
pub(crate) struct WorkerCounters {
    pub(crate) sessions: AtomicU64,
    packets: AtomicU64,
    kernel_packets: AtomicU64,
    bytes: AtomicU64,
    lost: AtomicU64,
    drops: [AtomicU64; DROP_REASON_COUNT],
    /// The CPU time of this worker's current thread and of the threads that it replaced, in microseconds.
    cpu_us: AtomicU64,
}

impl WorkerCounters {
    /// Adds the counts of one worker loop iteration to the shared counters, and resets the tally.
    pub(crate) fn publish(&self, tally: &mut UnpublishedWorkerCounters) {
        self.packets.fetch_add(tally.packets, Ordering::Relaxed);
        self.kernel_packets.fetch_add(tally.kernel_packets, Ordering::Relaxed);
        self.bytes.fetch_add(tally.bytes, Ordering::Relaxed);
        self.lost.fetch_add(tally.lost, Ordering::Relaxed);
        if tally.dropped_any {
            for (total, new) in self.drops.iter().zip(tally.drops) {
                total.fetch_add(new, Ordering::Relaxed);
            }
        }
        *tally = UnpublishedWorkerCounters::default();
    }

    pub(crate) fn add_cpu(&self, more: Duration) {
        self.cpu_us.fetch_add(u64::try_from(more.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Adds this worker's counters to the totals over all workers.
    pub(crate) fn add_to(&self, sum: &mut MetricsSnapshot) {
        sum.sessions += self.sessions.load(Ordering::Relaxed);
        sum.packets += self.packets.load(Ordering::Relaxed);
        sum.kernel_packets += self.kernel_packets.load(Ordering::Relaxed);
        sum.bytes += self.bytes.load(Ordering::Relaxed);
        sum.lost += self.lost.load(Ordering::Relaxed);
        for (total, mine) in sum.drops.iter_mut().zip(&self.drops) {
            *total += mine.load(Ordering::Relaxed);
        }
        sum.cpu += Duration::from_micros(self.cpu_us.load(Ordering::Relaxed));
    }
}
