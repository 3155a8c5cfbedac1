//! The shared append-only buffer for the uncompressed entries of all traces.
//!
//! Keeping each message in its receive buffer would give the next message a cold buffer, whose cache misses cost ten
//! times as much as the copying. Here memory is written sequentially and freed in blocks: when no trace uses a block,
//! or oldest first when there are too many. A reused block is cold, so each write prefetches the next.
//!
//! Concurrent threads each write their own block ([`RingWriteLane`]), and contend only when one is full. A trace may span
//! several threads' blocks.
//!
//! Blocks are mapped directly from the kernel, so that memory is returned after a peak. An allocator would retain it
//! unused.

use crate::prefetch::fetch;
use memmap2::MmapMut;
use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Block size in bytes.
const RING_BLOCK_BYTES: usize = 256 << 10;
/// Minimum number of blocks regardless of the limit: the active block and its predecessor.
const MIN_RING_BLOCKS: usize = 2;
/// Active, partly filled blocks may use at most `1 / WRITTEN` of the memory limit.
const ACTIVE_BLOCKS_MEMORY_DIVISOR: usize = 4;
/// Empty blocks kept for reuse. Blocks are freed in bursts, and the kernel is slow to zero a new one.
const MAX_SPARE_RING_BLOCKS: usize = 4;
/// Entry header size: the position of the trace's previous entry, and the length.
const RING_ENTRY_HEADER_BYTES: usize = 12;
/// The previous-entry position stored in a trace's first entry.
const NO_PREVIOUS_ENTRY: u64 = u64::MAX;
/// Prefetch distance in bytes; larger than most entries.
const CPU_PREFETCH_DISTANCE_BYTES: usize = 1 << 10;

thread_local! {
    /// The index of the write slot (lane) of the ring buffer that this thread used last.
    static LAST_USED_WRITE_LANE: Cell<usize> = const { Cell::new(0) };
}

/// An entry's position: the byte offset from the start of the first block, counting freed blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RingOffset(u64);

impl RingOffset {
    const fn block(self) -> u64 {
        self.0 / RING_BLOCK_BYTES as u64
    }

    fn offset(self) -> usize {
        usize::try_from(self.0 % RING_BLOCK_BYTES as u64).unwrap_or(RING_BLOCK_BYTES)
    }
}

/// A trace's handle into the ring: its newest entry and the distinct blocks it wrote to. The blocks are listed so that
/// releasing them need not read entries that have left the CPU cache.
#[derive(Default, Debug)]
pub(super) struct RingHandle {
    newest: Option<RingOffset>,
    blocks: SmallVec<[u64; 3]>,
}

impl RingHandle {
    /// Whether the trace has no entries in the ring.
    pub(super) const fn is_empty(&self) -> bool {
        self.newest.is_none()
    }

    /// The block that the trace begins in.
    fn origin(&self) -> Option<u64> {
        self.blocks.first().copied()
    }

    /// Records the newest entry. Returns whether it is the trace's first in that block.
    fn add(&mut self, place: RingOffset) -> bool {
        self.newest = Some(place);
        let is_first = !self.blocks.contains(&place.block());
        if is_first {
            self.blocks.push(place.block());
        }
        is_first
    }
}

/// The block with which an ended trace is evicted.
#[derive(Clone, Copy, Debug)]
pub(super) enum EvictionAnchor {
    /// Its uncompressed entries begin in this block.
    In(u64),
    /// It is wholly compressed, and ended when this many blocks had been started.
    After(u64),
}

/// The blocks and lanes of the shared trace buffer.
pub(super) struct Ring {
    lanes: Box<[RingWriteLane]>,
    shared: Mutex<RingState>,
    limit: usize,
    /// The bytes of the trace memory limit that are used outside the ring buffer, by archived traces.
    elsewhere: AtomicUsize,
}

/// A write slot (lane) of the ring buffer, holding the block being written. It is aligned to avoid false sharing,
/// including paired cache line fetches.
#[derive(Default)]
#[repr(align(128))]
struct RingWriteLane(Mutex<Option<RingBlock>>);

/// The state of all blocks, except the contents of those being written. Lock order: lane first, then this.
#[derive(Default)]
struct RingState {
    /// Full blocks by number. Numbers are never reused.
    full: BTreeMap<u64, RingBlock>,
    /// The blocks being written.
    written: Vec<ActiveRingBlock>,
    /// The number of the next block.
    next: u64,
    /// One more than the highest number of an evicted block.
    evicted: u64,
    /// The memory of empty blocks kept for reuse, at most [`MAX_SPARE_RING_BLOCKS`].
    spare: Vec<MmapMut>,
    /// Number of traces whose first block was evicted.
    lost: u64,
}

struct RingBlock {
    number: u64,
    bytes: MmapMut,
    used: usize,
    /// Offset up to which the block has been prefetched.
    fetched: usize,
    /// Number of traces with entries in this block.
    holds: usize,
    /// Number of traces that begin in this block.
    begun: usize,
}

/// Bookkeeping for a ring buffer block while it is being written.
struct ActiveRingBlock {
    number: u64,
    lane: usize,
    /// The number of traces that have released this block while it was being written, and are still included in its
    /// count of holders.
    left: usize,
    /// How many of the traces counted in `left` began in this block.
    left_begun: usize,
}

impl Ring {
    /// Creates a ring limited to `limit` bytes.
    pub(super) fn new(limit: usize) -> Self {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::with_lanes(limit, (limit / RING_BLOCK_BYTES / ACTIVE_BLOCKS_MEMORY_DIVISOR).clamp(1, threads))
    }

    fn with_lanes(limit: usize, lanes: usize) -> Self {
        let lanes = (0..lanes).map(|_| RingWriteLane::default()).collect();
        Self { lanes, shared: Mutex::default(), limit, elsewhere: AtomicUsize::new(0) }
    }

    /// Appends an entry to a trace; `write` fills the given buffer and returns the length. Returns whether the entry
    /// was appended. An entry larger than a block is not.
    pub(super) fn append(&self, held: &mut RingHandle, mut write: impl FnMut(&mut [u8]) -> Option<usize>) -> bool {
        let (lane, mut block) = self.lane();
        for is_full in [false, true] {
            if is_full {
                self.renew(lane, &mut block);
            }
            if block.as_mut().is_some_and(|block| block.append(held, &mut write)) {
                return true;
            }
        }
        false
    }

    /// Locks this thread's write slot (lane). On contention the thread moves to the next lane and stays, so concurrent
    /// writers spread out and a quiet node uses one block.
    fn lane(&self) -> (usize, MutexGuard<'_, Option<RingBlock>>) {
        let own = LAST_USED_WRITE_LANE.get() % self.lanes.len();
        if let Some(block) = self.lanes[own].0.try_lock() {
            return (own, block);
        }
        let next = (own + 1) % self.lanes.len();
        LAST_USED_WRITE_LANE.set(next);
        (next, self.lanes[next].0.lock())
    }

    /// The maximum number of blocks.
    fn room(&self) -> usize {
        (self.limit.saturating_sub(self.elsewhere.load(Ordering::Relaxed)) / RING_BLOCK_BYTES).max(MIN_RING_BLOCKS)
    }

    /// Starts the next block in a write slot (lane), evicting the oldest block if necessary.
    fn renew(&self, lane: usize, block: &mut Option<RingBlock>) {
        let (number, spare, gone) = self.shared.lock().renew(lane, block.take(), self.room());
        // Unmap and map memory outside the shared lock.
        drop(gone);
        let bytes = spare.or_else(|| MmapMut::map_anon(RING_BLOCK_BYTES).ok());
        if bytes.is_none() {
            // If the mapping fails, only the trace entry is lost.
            self.shared.lock().written.retain(|written| written.number != number);
        }
        *block = bytes.map(|bytes| RingBlock { number, bytes, used: 0, fetched: 0, holds: 0, begun: 0 });
    }

    /// Visits a trace's entries from the newest to the oldest that has not been evicted.
    pub(super) fn walk(&self, held: &RingHandle, mut visit: impl FnMut(&[u8])) {
        let mut next = held.newest;
        while let Some(place) = next {
            next = self.look(place.block(), |block| block.walk(place, &mut visit)).flatten();
        }
    }

    /// Runs `look` on an active or full block. Returns `None` if the block was freed.
    fn look<R>(&self, number: u64, look: impl FnOnce(&RingBlock) -> R) -> Option<R> {
        let lane = self.shared.lock().written(number).map(|written| written.lane);
        if let Some(lane) = lane
            && let Some(block) = self.lanes[lane].0.lock().as_ref().filter(|block| block.number == number)
        {
            return Some(look(block));
        }
        // The block is full, possibly only since the check above.
        self.shared.lock().full.get(&number).map(look)
    }

    /// Releases a trace's blocks.
    pub(super) fn leave(&self, held: &RingHandle) {
        let gone: SmallVec<[MmapMut; 2]> = {
            let mut shared = self.shared.lock();
            held.blocks.iter().filter_map(|number| shared.leave(*number, held.origin() == Some(*number))).collect()
        };
        // Unmap after releasing the lock.
        drop(gone);
    }

    /// The anchor of a trace that ends now.
    pub(super) fn anchor(&self, held: &RingHandle) -> EvictionAnchor {
        held.origin().map_or_else(|| EvictionAnchor::After(self.shared.lock().next), EvictionAnchor::In)
    }

    /// Whether eviction has reached a trace that has not left the ring.
    pub(super) fn has_lost(&self, anchor: EvictionAnchor) -> bool {
        let shared = self.shared.lock();
        match anchor {
            EvictionAnchor::In(origin) => shared.written(origin).is_none() && !shared.full.contains_key(&origin),
            EvictionAnchor::After(started) => started <= shared.evicted,
        }
    }

    /// Whether a trace's first block is among the next to be evicted.
    pub(super) fn is_pressing(&self, held: &RingHandle) -> bool {
        let Some(origin) = held.origin() else { return false };
        let (shared, room) = (self.shared.lock(), self.room());
        // Below half the limit nothing is urgent; above it, the oldest blocks are.
        let more = shared.count().saturating_sub(room / 2);
        more > 0 && shared.written(origin).is_none() && shared.full.range(..=origin).count() <= more
    }

    /// Sets how many bytes of the memory limit are used outside the ring.
    pub(super) fn taken_elsewhere(&self, bytes: usize) {
        self.elsewhere.store(bytes, Ordering::Relaxed);
    }

    /// Memory use in bytes.
    pub(super) fn size(&self) -> usize {
        self.shared.lock().count() * RING_BLOCK_BYTES
    }

    /// Returns and resets the number of traces whose first block was evicted.
    pub(super) fn lost(&self) -> u64 {
        std::mem::take(&mut self.shared.lock().lost)
    }
}

impl RingBlock {
    /// Appends an entry to a trace; `write` fills the remaining space. Returns whether the entry fit.
    fn append(&mut self, held: &mut RingHandle, write: &mut impl FnMut(&mut [u8]) -> Option<usize>) -> bool {
        let Some((head, body)) = self.bytes[self.used..].split_at_mut_checked(RING_ENTRY_HEADER_BYTES) else {
            return false;
        };
        let written = write(body).and_then(|length| Some((length, u32::try_from(length).ok()?)));
        let Some((length, written)) = written else { return false };
        // A trace's first entry stores a sentinel as its predecessor.
        head[..8].copy_from_slice(&held.newest.map_or(NO_PREVIOUS_ENTRY, |place| place.0).to_le_bytes());
        head[8..].copy_from_slice(&written.to_le_bytes());
        let at = RingOffset(self.number * RING_BLOCK_BYTES as u64 + self.used as u64);
        self.used += RING_ENTRY_HEADER_BYTES + length;
        self.begun += usize::from(held.is_empty());
        self.holds += usize::from(held.add(at));
        self.fetch_ahead();
        true
    }

    /// Prefetches the space for the next entry. Otherwise its writer would stall on a cache miss while holding the
    /// lock.
    fn fetch_ahead(&mut self) {
        let end = (self.used + CPU_PREFETCH_DISTANCE_BYTES).min(self.bytes.len());
        if let Some(ahead) = self.bytes.get(self.used.max(self.fetched)..end) {
            fetch(ahead);
            self.fetched = end;
        }
    }

    /// Visits a trace's entries in this block, backwards from `from`. Returns the position of the preceding entry.
    fn walk(&self, from: RingOffset, visit: &mut impl FnMut(&[u8])) -> Option<RingOffset> {
        let mut next = Some(from);
        while let Some(place) = next.filter(|place| place.block() == self.number) {
            let (before, body) = self.entry(place)?;
            visit(body);
            next = before;
        }
        next
    }

    /// Returns the position of the trace's previous entry, and the body of the entry at `place`.
    fn entry(&self, place: RingOffset) -> Option<(Option<RingOffset>, &[u8])> {
        let entry = self.bytes[..self.used].get(place.offset()..)?;
        let (before, rest) = entry.split_first_chunk::<8>()?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let before = Some(u64::from_le_bytes(*before)).filter(|before| *before != NO_PREVIOUS_ENTRY).map(RingOffset);
        Some((before, rest.get(..u32::from_le_bytes(*length) as usize)?))
    }
}

impl RingState {
    fn count(&self) -> usize {
        self.full.len() + self.written.len()
    }

    /// The bookkeeping for a block, if it is being written.
    fn written(&self, number: u64) -> Option<&ActiveRingBlock> {
        self.written.iter().find(|written| written.number == number)
    }

    /// Retires a lane's full block and evicts the oldest blocks over the limit. Returns the next block number, spare
    /// memory for it if any, and the memory to unmap.
    fn renew(&mut self, lane: usize, full: Option<RingBlock>, room: usize) -> (u64, Option<MmapMut>, Vec<MmapMut>) {
        let mut gone = Vec::new();
        gone.extend(full.and_then(|block| self.put_aside(block)));
        // Active blocks count towards the limit, and the newest full block is always kept.
        let most = room.saturating_sub(self.written.len() + 1).max(MIN_RING_BLOCKS - 1);
        while self.full.len() > most
            && let Some((_, block)) = self.full.pop_first()
        {
            self.lost += block.begun as u64;
            self.evicted = self.evicted.max(block.number + 1);
            gone.extend(self.keep(block.bytes));
        }
        let number = self.next;
        self.next += 1;
        self.written.push(ActiveRingBlock { number, lane, left: 0, left_begun: 0 });
        (number, self.spare.pop(), gone)
    }

    /// Retires a block that is no longer being written. Returns its memory if that should be unmapped.
    fn put_aside(&mut self, mut block: RingBlock) -> Option<MmapMut> {
        if let Some(at) = self.written.iter().position(|written| written.number == block.number) {
            let ActiveRingBlock { left, left_begun, .. } = self.written.swap_remove(at);
            (block.holds, block.begun) = (block.holds - left, block.begun - left_begun);
        }
        if block.holds == 0 {
            return self.keep(block.bytes);
        }
        self.full.insert(block.number, block);
        None
    }

    /// Releases one trace's hold on a block; `has_begun` is set if the trace began there. Returns the block's memory if
    /// that should be unmapped.
    fn leave(&mut self, number: u64, has_begun: bool) -> Option<MmapMut> {
        let begun = usize::from(has_begun);
        if let Some(written) = self.written.iter_mut().find(|written| written.number == number) {
            (written.left, written.left_begun) = (written.left + 1, written.left_begun + begun);
            return None;
        }
        // The block may have been evicted.
        let block = self.full.get_mut(&number)?;
        (block.holds, block.begun) = (block.holds - 1, block.begun - begun);
        if block.holds > 0 {
            return None;
        }
        let block = self.full.remove(&number)?;
        self.keep(block.bytes)
    }

    /// Keeps memory as a spare block, or returns it if there are enough spares.
    fn keep(&mut self, bytes: MmapMut) -> Option<MmapMut> {
        if self.spare.len() == MAX_SPARE_RING_BLOCKS {
            return Some(bytes);
        }
        self.spare.push(bytes);
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    fn put(ring: &Ring, held: &mut RingHandle, text: &[u8]) {
        let write = |room: &mut [u8]| {
            room.get_mut(..text.len())?.copy_from_slice(text);
            Some(text.len())
        };
        assert!(ring.append(held, write), "it fits");
    }

    fn begun(ring: &Ring, text: &[u8]) -> RingHandle {
        let mut held = RingHandle::default();
        put(ring, &mut held, text);
        held
    }

    /// An entry that fills more than half a block, including its header.
    fn large() -> Vec<u8> {
        vec![7; RING_BLOCK_BYTES / 2]
    }

    fn read(ring: &Ring, held: &RingHandle) -> Vec<usize> {
        let mut found = Vec::new();
        ring.walk(held, |text| found.push(text.len()));
        found
    }

    #[test]
    fn interleaved_traces_are_read_separately() {
        let ring = Ring::new(8 * RING_BLOCK_BYTES);
        let (mut a, mut b) = (begun(&ring, b"1"), begun(&ring, b"22"));
        for _ in 0..3 {
            put(&ring, &mut a, b"333");
            put(&ring, &mut b, b"4444");
        }
        assert_eq!((read(&ring, &a), read(&ring, &b)), (vec![3, 3, 3, 1], vec![4, 4, 4, 2]));
        assert!(!ring.append(&mut a, |_| None), "what fits into no block");
        assert_eq!(read(&ring, &a), [3, 3, 3, 1], "nothing of it is there");
    }

    #[test]
    fn block_is_freed_once_no_trace_uses_it() {
        let ring = Ring::new(100 * RING_BLOCK_BYTES);
        let mut traces: Vec<RingHandle> = (0..8).map(|_| begun(&ring, &large())).collect();
        assert_eq!(ring.size(), 8 * RING_BLOCK_BYTES);
        traces.drain(1..6).for_each(|held| ring.leave(&held));
        assert_eq!(ring.size(), 3 * RING_BLOCK_BYTES, "the first and the last two");
        let found = traces.iter().map(|held| read(&ring, held).len());
        assert_eq!(found.collect::<Vec<_>>(), [1, 1, 1]);
        traces.iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.lost()), (RING_BLOCK_BYTES, 0), "the one that is written");
        begun(&ring, &large());
        assert_eq!(ring.size(), RING_BLOCK_BYTES, "nobody needed it any more");
    }

    #[test]
    fn a_busy_moment_leaves_no_more_than_a_few_spare_blocks() {
        let ring = Ring::new(100 * RING_BLOCK_BYTES);
        let traces: Vec<RingHandle> = (0..20).map(|_| begun(&ring, &large())).collect();
        assert_eq!(ring.size(), 20 * RING_BLOCK_BYTES);
        traces.iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.shared.lock().spare.len()), (RING_BLOCK_BYTES, MAX_SPARE_RING_BLOCKS));
    }

    #[test]
    fn a_trace_holds_each_block_that_it_has_written_to_and_lets_go_of_all_of_them() {
        let ring = Ring::new(100 * RING_BLOCK_BYTES);
        let (other, mut held) = (begun(&ring, b"1"), begun(&ring, b"22"));
        for _ in 0..4 {
            put(&ring, &mut held, &large());
            put(&ring, &mut held, b"333");
        }
        assert_eq!((read(&ring, &held).len(), ring.size()), (9, 4 * RING_BLOCK_BYTES));
        ring.leave(&held);
        assert_eq!(
            (read(&ring, &other), ring.size()),
            (vec![1], 2 * RING_BLOCK_BYTES),
            "the other's, and the one that is written"
        );
        ring.leave(&other);
        assert_eq!(ring.size(), RING_BLOCK_BYTES);
    }

    #[test]
    fn oldest_block_is_evicted_at_a_limit_that_includes_external_usage() {
        let ring = Ring::new(4 * RING_BLOCK_BYTES);
        assert!(!ring.is_pressing(&RingHandle::default()), "nothing is there");
        let (first, mut held) = (begun(&ring, b"1"), begun(&ring, &large()));
        for _ in 0..3 {
            put(&ring, &mut held, &large());
        }
        let last = begun(&ring, b"1");
        assert_eq!((read(&ring, &held).len(), read(&ring, &first).len()), (4, 1));
        assert!(ring.is_pressing(&held) && !ring.has_lost(ring.anchor(&held)));
        assert!(!ring.is_pressing(&last), "it is not its turn");
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size(), ring.lost()), (4, 4 * RING_BLOCK_BYTES, 2));
        assert!(
            ring.has_lost(ring.anchor(&held)) && ring.has_lost(ring.anchor(&first)) && read(&ring, &first).is_empty()
        );
        ring.leave(&first);
        ring.taken_elsewhere(3 * RING_BLOCK_BYTES);
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size()), (2, 2 * RING_BLOCK_BYTES), "so much stays in any case");
        assert_eq!((ring.lost(), ring.has_lost(ring.anchor(&last))), (1, true), "the last one, with its block");
        [last, held].iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.lost()), (RING_BLOCK_BYTES, 0));
    }

    #[test]
    fn contending_writer_uses_another_lane_and_its_trace_spans_both() {
        let ring = Ring::with_lanes(8 * RING_BLOCK_BYTES, 2);
        let mut held = begun(&ring, b"1");
        thread::scope(|scope| {
            // A writer that waited for this lane would block forever.
            let busy = ring.lanes[0].0.lock();
            scope.spawn(|| put(&ring, &mut held, b"22")).join().expect("it is written");
            drop(busy);
        });
        put(&ring, &mut held, b"333");
        assert_eq!((read(&ring, &held), ring.size()), (vec![3, 2, 1], 2 * RING_BLOCK_BYTES));
        let other = begun(&ring, &large());
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size()), (4, 3 * RING_BLOCK_BYTES), "one of them is full");
        ring.leave(&held);
        assert_eq!((read(&ring, &other).len(), ring.size()), (1, 3 * RING_BLOCK_BYTES));
        ring.leave(&other);
        assert_eq!((ring.size(), ring.lost()), (2 * RING_BLOCK_BYTES, 0), "those that are written");
    }

    #[test]
    fn traces_that_many_threads_write_at_once_stay_whole_and_leave_nothing_behind() {
        let ring = Ring::with_lanes(64 * RING_BLOCK_BYTES, 3);
        let rounds = |mark: u8| {
            for _ in 0..20 {
                let mut traces: [RingHandle; 8] = Default::default();
                for length in 1..=20 {
                    traces.iter_mut().for_each(|held| put(&ring, held, &vec![mark; length * 100]));
                }
                for held in &traces {
                    let mut lengths = Vec::new();
                    ring.walk(held, |text| {
                        assert!(text.iter().all(|byte| *byte == mark), "of another thread");
                        lengths.push(text.len() / 100);
                    });
                    assert!(lengths.iter().copied().eq((1..=20).rev()), "{lengths:?}");
                    ring.leave(held);
                }
            }
        };
        thread::scope(|scope| (1..=4).for_each(|mark| drop(scope.spawn(move || rounds(mark)))));
        let shared = ring.shared.lock();
        assert_eq!((shared.full.len(), shared.lost), (0, 0));
        assert!((1..=3).contains(&shared.written.len()), "{}", shared.written.len());
    }
}
