//! The SIP traces of ended calls, in memory only. The oldest are evicted by count, size and age.
//!
//! A trace is also evicted when the ring overwrites the entries of its time, even if it is compressed. It would
//! otherwise keep all later traces in the queue, which are empty by then and hide their copies on disk.

use crate::entries::{DecodedTrace, Entries};
use crate::ring::{EvictionAnchor, Ring};
use call::CallId;
use parking_lot::Mutex;
use primitives::clock::Instant;
use rustc_hash::FxHashMap;
use std::collections::VecDeque;
use std::time::Duration;

/// Maximum number of calls, however small their traces.
const MAX_ARCHIVED_CALLS: usize = 200_000;
/// The most traces kept per call. A call that leaves this node and returns has one per stay.
const MAX_ARCHIVED_TRACES_PER_CALL: u8 = 4;

/// Identifies one stay of a call on this node: the call ID and a counter, since a call may move away and return.
type ArchivedTraceKey = (CallId, u8);

#[derive(Default)]
struct MemoryArchiveState {
    kept: FxHashMap<ArchivedTraceKey, (Box<Entries>, usize)>,
    /// The stored traces with the time at which each was stored, oldest first.
    order: VecDeque<(ArchivedTraceKey, Instant, EvictionAnchor)>,
    bytes: usize,
}

/// A bounded store of finished traces.
pub(super) struct MemoryArchive {
    inside: Mutex<MemoryArchiveState>,
    bytes: usize,
    time: Duration,
}

impl MemoryArchive {
    pub(super) fn new(bytes: usize, time: Duration) -> Self {
        Self { inside: Mutex::default(), bytes, time }
    }

    /// Stores a trace, evicting others if needed.
    pub(super) fn keep(&self, ring: &Ring, now: Instant, id: CallId, mut entries: Box<Entries>) {
        let (size, anchor) = (entries.size(), entries.anchor(ring));
        let mut gone = Vec::new();
        {
            let mut inside = self.inside.lock();
            let Some(visit) = (0..MAX_ARCHIVED_TRACES_PER_CALL)
                .map(|visit| (id, visit))
                .find(|visit| !inside.kept.contains_key(visit))
            else {
                entries.leave(ring);
                return evicted("lives", 1);
            };
            inside.bytes += size;
            inside.kept.insert(visit, (entries, size));
            inside.order.push_back((visit, now, anchor));
            while inside.bytes > self.bytes
                || inside.order.len() > MAX_ARCHIVED_CALLS
                || inside.is_oldest_overwritten(ring)
            {
                gone.extend(inside.forget());
            }
            ring.taken_elsewhere(inside.bytes);
        }
        // Free the evicted traces outside the lock.
        evicted("room", gone.len());
        gone.iter_mut().for_each(|entries| entries.leave(ring));
    }

    /// Evicts expired traces.
    pub(super) fn expire(&self, ring: &Ring, now: Instant) {
        let mut gone = Vec::new();
        {
            let mut inside = self.inside.lock();
            while inside.order.front().is_some_and(|(_, since, _)| now.since(*since) > self.time) {
                gone.extend(inside.forget());
            }
        }
        evicted("time", gone.len());
        gone.iter_mut().for_each(|entries| entries.leave(ring));
    }

    /// A call's traces, one for each time that it was on this node, oldest first.
    pub(super) fn find(&self, ring: &Ring, id: CallId) -> Vec<DecodedTrace> {
        let inside = self.inside.lock();
        let mut visits: Vec<DecodedTrace> = (0..MAX_ARCHIVED_TRACES_PER_CALL)
            .filter_map(|visit| inside.kept.get(&(id, visit)))
            .map(|(entries, _)| entries.show(ring))
            .collect();
        visits.sort_by_key(|shown| shown.began.mono);
        visits
    }

    /// The number of stored traces, and the bytes that they use outside the shared ring buffer.
    pub(super) fn size(&self) -> (usize, usize) {
        let inside = self.inside.lock();
        (inside.order.len(), inside.bytes)
    }
}

impl MemoryArchiveState {
    fn is_oldest_overwritten(&self, ring: &Ring) -> bool {
        self.order.front().is_some_and(|(.., anchor)| ring.has_lost(*anchor))
    }

    /// Removes the oldest trace.
    fn forget(&mut self) -> Option<Box<Entries>> {
        let (visit, ..) = self.order.pop_front()?;
        let (entries, size) = self.kept.remove(&visit)?;
        self.bytes -= size;
        Some(entries)
    }
}

fn evicted(reason: &'static str, count: usize) {
    if count > 0 {
        metrics::counter!("tandem_ladders_evicted_total", "reason" => reason).increment(count as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::EntryContent;
    use crate::ring::RingHandle;
    use call::effect::MediaSide;
    use primitives::clock::Now;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    fn id(call: u64) -> CallId {
        CallId { shard: 1, epoch: 1, call }
    }

    fn entries(ring: &Ring, seconds: u64) -> Box<Entries> {
        let mut entries = Entries::new(Now { mono: at(seconds), ..Now::default() });
        entries.note(ring, at(seconds), &EntryContent::Heard(MediaSide::A), 8);
        Box::new(entries)
    }

    fn large() -> Ring {
        Ring::new(1 << 20)
    }

    #[test]
    fn oldest_trace_is_evicted_by_size_or_age() {
        let ring = large();
        let size = entries(&ring, 0).size();
        let archive = MemoryArchive::new(3 * size, Duration::from_secs(10));
        (0..5).for_each(|call| archive.keep(&ring, at(call), id(call), entries(&ring, call)));
        let found =
            |archive: &MemoryArchive| (0..5).map(|call| archive.find(&ring, id(call)).len()).collect::<Vec<_>>();
        assert_eq!((found(&archive), archive.size()), (vec![0, 0, 1, 1, 1], (3, 3 * size)));
        archive.expire(&ring, at(13));
        assert_eq!((found(&archive), archive.size()), (vec![0, 0, 0, 1, 1], (2, 2 * size)));
        archive.expire(&ring, at(100));
        assert_eq!(archive.size(), (0, 0));
    }

    #[test]
    fn trace_overwritten_in_the_ring_is_not_archived() {
        let (ring, archive) = (Ring::new(0), MemoryArchive::new(1 << 20, Duration::from_secs(10)));
        (0..3).for_each(|call| archive.keep(&ring, at(call), id(call), entries(&ring, call)));
        let fill = |room: &mut [u8]| Some(room.len());
        (0..2).for_each(|_| assert!(ring.append(&mut RingHandle::default(), fill)));
        archive.keep(&ring, at(3), id(3), entries(&ring, 3));
        let kept: Vec<_> = (0..4).map(|call| archive.find(&ring, id(call)).len()).collect();
        assert_eq!((kept, archive.size().0), (vec![0, 0, 0, 1], 1));
    }

    #[test]
    fn compressed_traces_do_not_keep_overwritten_ones_in_memory() {
        for ends_uncompressed in [false, true] {
            let (ring, archive) = (large(), MemoryArchive::new(1 << 19, Duration::from_secs(3_600)));
            for call in 0..1_000 {
                let mut trace = entries(&ring, call);
                if call % 10 == 0 {
                    assert!(trace.settle(&ring, at(call + 5), 8));
                    if ends_uncompressed {
                        trace.note(&ring, at(call + 5), &EntryContent::Heard(MediaSide::B), 8);
                    }
                }
                // With these messages, the ring has room for fewer than 100 calls.
                assert!(ring.append(&mut RingHandle::default(), |room| room.get(..10_000).map(<[u8]>::len)));
                archive.keep(&ring, at(call + 5), id(call), trace);
                assert_eq!(archive.find(&ring, id(call.saturating_sub(20))).len(), 1);
            }
            assert!(archive.size().0 < 100, "{} traces", archive.size().0);
            assert!((0..1_000).flat_map(|call| archive.find(&ring, id(call))).all(|shown| shown.left_out == 0));
        }
    }

    #[test]
    fn returning_call_has_one_trace_per_visit_up_to_a_limit() {
        let (ring, archive) = (large(), MemoryArchive::new(1 << 20, Duration::from_secs(10)));
        (0..10).for_each(|visit| archive.keep(&ring, at(visit), id(1), entries(&ring, visit)));
        let began = || -> Vec<_> { archive.find(&ring, id(1)).iter().map(|shown| shown.began.mono).collect() };
        assert_eq!(began(), [at(0), at(1), at(2), at(3)]);
        archive.expire(&ring, at(11));
        archive.keep(&ring, at(11), id(1), entries(&ring, 11));
        assert_eq!(began(), [at(1), at(2), at(3), at(11)]);
    }
}
