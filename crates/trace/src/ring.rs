//! The shared append-only buffer for the uncompressed entries of all traces.
//!
//! Keeping a message in its receive buffer left the next one with a cold buffer, which cost ten times its instruction
//! count. Here memory is written sequentially and freed in blocks: when no trace uses a block, or oldest first when
//! there are too many. A reused block is cold, so each write prefetches the next.
//!
//! Concurrent threads each write their own block ([`Lane`]), and contend only when one is full. A trace may span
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

/// Bytes of a block.
const BLOCK: usize = 256 << 10;
/// Blocks that are kept however little room is allowed: one that is written, and what was written just before.
const LEAST: usize = 2;
/// Of the room, one part of so many may be blocks that are written and not full.
const WRITTEN: usize = 4;
/// Blocks without entries that are kept for the next ones: they go in bursts, and to have one cleared by the kernel
/// takes a while.
const SPARE: usize = 4;
/// Before what was written: where the entry before it of the same trace is, and the length.
const HEAD: usize = 12;
/// Where the entry before the first one is.
const NONE: u64 = u64::MAX;
/// Bytes that are fetched ahead: more than most entries take.
const AHEAD: usize = 1 << 10;

thread_local! {
    /// The lane where this thread wrote last.
    static LANE: Cell<usize> = const { Cell::new(0) };
}

/// Where an entry is: bytes from the beginning of the first block, those of blocks included that are gone.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Place(u64);

impl Place {
    const fn block(self) -> u64 {
        self.0 / BLOCK as u64
    }

    fn offset(self) -> usize {
        usize::try_from(self.0 % BLOCK as u64).unwrap_or(BLOCK)
    }
}

/// What a trace has in the ring: its newest entry, and the blocks that it has written to, each once. By the time that
/// it lets go of them its entries have gone cold, so they are not asked.
#[derive(Default, Debug)]
pub(super) struct Held {
    newest: Option<Place>,
    blocks: SmallVec<[u64; 3]>,
}

impl Held {
    /// Whether it has nothing there.
    pub(super) const fn is_empty(&self) -> bool {
        self.newest.is_none()
    }

    /// The block that the trace begins in.
    fn origin(&self) -> Option<u64> {
        self.blocks.first().copied()
    }

    /// Notes the newest entry; whether it is the first one in its block.
    fn add(&mut self, place: Place) -> bool {
        self.newest = Some(place);
        let is_first = !self.blocks.contains(&place.block());
        if is_first {
            self.blocks.push(place.block());
        }
        is_first
    }
}

/// The blocks and lanes of the shared trace buffer.
pub(super) struct Ring {
    lanes: Box<[Lane]>,
    shared: Mutex<Shared>,
    limit: usize,
    /// Bytes that others take of the same room.
    elsewhere: AtomicUsize,
}

/// A block being written, aligned to avoid false sharing, including paired cache line fetches.
#[derive(Default)]
#[repr(align(128))]
struct Lane(Mutex<Option<Block>>);

/// The state of all blocks, except the contents of those being written. Lock order: lane first, then this.
#[derive(Default)]
struct Shared {
    /// Those that are full, by their numbers, which are given once each.
    full: BTreeMap<u64, Block>,
    /// Those that are written.
    written: Vec<Written>,
    /// The number of the next block.
    next: u64,
    /// At most [`SPARE`].
    spare: Vec<MmapMut>,
    /// Traces that began in blocks that had to go.
    lost: u64,
}

struct Block {
    number: u64,
    bytes: MmapMut,
    used: usize,
    /// Bytes that are fetched already.
    fetched: usize,
    /// Traces that have anything here.
    holds: usize,
    /// Those of them that begin here.
    begun: usize,
}

/// What is known of a block while a lane has it.
struct Written {
    number: u64,
    lane: usize,
    /// Traces that need it no more; the block still counts them.
    left: usize,
    /// Those of them that began there.
    left_begun: usize,
}

impl Ring {
    /// Of so many bytes.
    pub(super) fn new(limit: usize) -> Self {
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::with_lanes(limit, (limit / BLOCK / WRITTEN).clamp(1, threads))
    }

    fn with_lanes(limit: usize, lanes: usize) -> Self {
        let lanes = (0..lanes).map(|_| Lane::default()).collect();
        Self { lanes, shared: Mutex::default(), limit, elsewhere: AtomicUsize::new(0) }
    }

    /// Appends what `write` makes of the room that it is given, behind what the trace has; whether it did. Nothing is
    /// appended if it needs more than a block.
    pub(super) fn append(&self, held: &mut Held, mut write: impl FnMut(&mut [u8]) -> Option<usize>) -> bool {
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

    /// Locks this thread's lane. On contention the thread moves to the next lane and stays, so concurrent writers
    /// spread out and a quiet node uses one block.
    fn lane(&self) -> (usize, MutexGuard<'_, Option<Block>>) {
        let own = LANE.get() % self.lanes.len();
        if let Some(block) = self.lanes[own].0.try_lock() {
            return (own, block);
        }
        let next = (own + 1) % self.lanes.len();
        LANE.set(next);
        (next, self.lanes[next].0.lock())
    }

    /// Blocks that there may be.
    fn room(&self) -> usize {
        (self.limit.saturating_sub(self.elsewhere.load(Ordering::Relaxed)) / BLOCK).max(LEAST)
    }

    /// Begins the next block of a lane; the oldest may have to go for it.
    fn renew(&self, lane: usize, block: &mut Option<Block>) {
        let (number, spare, gone) = self.shared.lock().renew(lane, block.take(), self.room());
        // The kernel is asked while nobody else waits.
        drop(gone);
        let bytes = spare.or_else(|| MmapMut::map_anon(BLOCK).ok());
        if bytes.is_none() {
            // A kernel without memory costs the ladder what would have been written, and nothing else.
            self.shared.lock().written.retain(|written| written.number != number);
        }
        *block = bytes.map(|bytes| Block { number, bytes, used: 0, fetched: 0, holds: 0, begun: 0 });
    }

    /// The entries of a trace from the newest back to the first, or to the last that is still here.
    pub(super) fn walk(&self, held: &Held, mut visit: impl FnMut(&[u8])) {
        let mut next = held.newest;
        while let Some(place) = next {
            next = self.look(place.block(), |block| block.walk(place, &mut visit)).flatten();
        }
    }

    /// Looks into a block, wherever it is; nothing if it is gone.
    fn look<R>(&self, number: u64, look: impl FnOnce(&Block) -> R) -> Option<R> {
        let lane = self.shared.lock().written(number).map(|written| written.lane);
        if let Some(lane) = lane
            && let Some(block) = self.lanes[lane].0.lock().as_ref().filter(|block| block.number == number)
        {
            return Some(look(block));
        }
        // It is full, perhaps since a moment ago.
        self.shared.lock().full.get(&number).map(look)
    }

    /// A trace needs what it wrote no more.
    pub(super) fn leave(&self, held: &Held) {
        let gone: SmallVec<[MmapMut; 2]> = {
            let mut shared = self.shared.lock();
            held.blocks.iter().filter_map(|number| shared.leave(*number, held.origin() == Some(*number))).collect()
        };
        // The kernel has them back once the lock is free.
        drop(gone);
    }

    /// Whether the block that a trace begins in is gone, if it begins in any.
    pub(super) fn has_lost(&self, held: &Held) -> bool {
        held.origin().is_none_or(|origin| {
            let shared = self.shared.lock();
            shared.written(origin).is_none() && !shared.full.contains_key(&origin)
        })
    }

    /// Whether a trace's first block is among the next to be evicted.
    pub(super) fn is_pressing(&self, held: &Held) -> bool {
        let Some(origin) = held.origin() else { return false };
        let (shared, room) = (self.shared.lock(), self.room());
        // In half of the room there is no haste, and of the rest it is the oldest blocks.
        let more = shared.count().saturating_sub(room / 2);
        more > 0 && shared.written(origin).is_none() && shared.full.range(..=origin).count() <= more
    }

    /// Bytes of the same room are taken elsewhere.
    pub(super) fn taken_elsewhere(&self, bytes: usize) {
        self.elsewhere.store(bytes, Ordering::Relaxed);
    }

    /// Bytes that it takes.
    pub(super) fn size(&self) -> usize {
        self.shared.lock().count() * BLOCK
    }

    /// Traces that lost their beginning since this was last asked.
    pub(super) fn lost(&self) -> u64 {
        std::mem::take(&mut self.shared.lock().lost)
    }
}

impl Block {
    /// Appends what `write` makes of the room that is left, behind what the trace has; whether there was enough.
    fn append(&mut self, held: &mut Held, write: &mut impl FnMut(&mut [u8]) -> Option<usize>) -> bool {
        let Some((head, body)) = self.bytes[self.used..].split_at_mut_checked(HEAD) else { return false };
        let written = write(body).and_then(|length| Some((length, u32::try_from(length).ok()?)));
        let Some((length, written)) = written else { return false };
        // A first entry points to where none will ever be.
        head[..8].copy_from_slice(&held.newest.map_or(NONE, |place| place.0).to_le_bytes());
        head[8..].copy_from_slice(&written.to_le_bytes());
        let at = Place(self.number * BLOCK as u64 + self.used as u64);
        self.used += HEAD + length;
        self.begun += usize::from(held.is_empty());
        self.holds += usize::from(held.add(at));
        self.fetch_ahead();
        true
    }

    /// Has what comes next fetched while others do something else: whoever wrote it would wait for it before letting go
    /// of the lock.
    fn fetch_ahead(&mut self) {
        let end = (self.used + AHEAD).min(self.bytes.len());
        if let Some(ahead) = self.bytes.get(self.used.max(self.fetched)..end) {
            fetch(ahead);
            self.fetched = end;
        }
    }

    /// Visits the entries of a trace from one back, as far as they are here; answers where the one before them is.
    fn walk(&self, from: Place, visit: &mut impl FnMut(&[u8])) -> Option<Place> {
        let mut next = Some(from);
        while let Some(place) = next.filter(|place| place.block() == self.number) {
            let (before, body) = self.entry(place)?;
            visit(body);
            next = before;
        }
        next
    }

    /// What was written to a place, and where the entry before it of the same trace is.
    fn entry(&self, place: Place) -> Option<(Option<Place>, &[u8])> {
        let entry = self.bytes[..self.used].get(place.offset()..)?;
        let (before, rest) = entry.split_first_chunk::<8>()?;
        let (length, rest) = rest.split_first_chunk::<4>()?;
        let before = Some(u64::from_le_bytes(*before)).filter(|before| *before != NONE).map(Place);
        Some((before, rest.get(..u32::from_le_bytes(*length) as usize)?))
    }
}

impl Shared {
    fn count(&self) -> usize {
        self.full.len() + self.written.len()
    }

    /// What is known of a block, if it is one that is written.
    fn written(&self, number: u64) -> Option<&Written> {
        self.written.iter().find(|written| written.number == number)
    }

    /// Puts the full block of a lane aside, and the oldest ones away for which there is no room. Answers the number of
    /// the next one, memory for it if some is at hand, and what the kernel gets back.
    fn renew(&mut self, lane: usize, full: Option<Block>, room: usize) -> (u64, Option<MmapMut>, Vec<MmapMut>) {
        let mut gone = Vec::new();
        gone.extend(full.and_then(|block| self.put_aside(block)));
        // Those that are written take their part of the room, and what was written just before stays in any case.
        let most = room.saturating_sub(self.written.len() + 1).max(LEAST - 1);
        while self.full.len() > most
            && let Some((_, block)) = self.full.pop_first()
        {
            self.lost += block.begun as u64;
            gone.extend(self.keep(block.bytes));
        }
        let number = self.next;
        self.next += 1;
        self.written.push(Written { number, lane, left: 0, left_begun: 0 });
        (number, self.spare.pop(), gone)
    }

    /// Takes a block from its lane; answers its memory if nobody needs it any more.
    fn put_aside(&mut self, mut block: Block) -> Option<MmapMut> {
        if let Some(at) = self.written.iter().position(|written| written.number == block.number) {
            let Written { left, left_begun, .. } = self.written.swap_remove(at);
            (block.holds, block.begun) = (block.holds - left, block.begun - left_begun);
        }
        if block.holds == 0 {
            return self.keep(block.bytes);
        }
        self.full.insert(block.number, block);
        None
    }

    /// A trace needs what it wrote to a block no more, and perhaps began there; answers its memory if nobody else needs
    /// it.
    fn leave(&mut self, number: u64, has_begun: bool) -> Option<MmapMut> {
        let begun = usize::from(has_begun);
        if let Some(written) = self.written.iter_mut().find(|written| written.number == number) {
            (written.left, written.left_begun) = (written.left + 1, written.left_begun + begun);
            return None;
        }
        // One that had to go is not there.
        let block = self.full.get_mut(&number)?;
        (block.holds, block.begun) = (block.holds - 1, block.begun - begun);
        if block.holds > 0 {
            return None;
        }
        let block = self.full.remove(&number)?;
        self.keep(block.bytes)
    }

    /// Keeps memory for the next block, or answers it.
    fn keep(&mut self, bytes: MmapMut) -> Option<MmapMut> {
        if self.spare.len() == SPARE {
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

    fn put(ring: &Ring, held: &mut Held, text: &[u8]) {
        let write = |room: &mut [u8]| {
            room.get_mut(..text.len())?.copy_from_slice(text);
            Some(text.len())
        };
        assert!(ring.append(held, write), "it fits");
    }

    fn begun(ring: &Ring, text: &[u8]) -> Held {
        let mut held = Held::default();
        put(ring, &mut held, text);
        held
    }

    /// One and its head is more than half of a block.
    fn large() -> Vec<u8> {
        vec![7; BLOCK / 2]
    }

    fn read(ring: &Ring, held: &Held) -> Vec<usize> {
        let mut found = Vec::new();
        ring.walk(held, |text| found.push(text.len()));
        found
    }

    #[test]
    fn traces_that_are_written_in_turn_are_read_apart() {
        let ring = Ring::new(8 * BLOCK);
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
    fn a_block_is_given_back_when_no_trace_has_anything_in_it_wherever_it_is() {
        let ring = Ring::new(100 * BLOCK);
        let mut traces: Vec<Held> = (0..8).map(|_| begun(&ring, &large())).collect();
        assert_eq!(ring.size(), 8 * BLOCK);
        traces.drain(1..6).for_each(|held| ring.leave(&held));
        assert_eq!(ring.size(), 3 * BLOCK, "the first and the last two");
        let found = traces.iter().map(|held| read(&ring, held).len());
        assert_eq!(found.collect::<Vec<_>>(), [1, 1, 1]);
        traces.iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.lost()), (BLOCK, 0), "the one that is written");
        begun(&ring, &large());
        assert_eq!(ring.size(), BLOCK, "nobody needed it any more");
    }

    #[test]
    fn a_busy_moment_leaves_no_more_than_a_few_spare_blocks() {
        let ring = Ring::new(100 * BLOCK);
        let traces: Vec<Held> = (0..20).map(|_| begun(&ring, &large())).collect();
        assert_eq!(ring.size(), 20 * BLOCK);
        traces.iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.shared.lock().spare.len()), (BLOCK, SPARE));
    }

    #[test]
    fn a_trace_holds_each_block_that_it_has_written_to_and_lets_go_of_all_of_them() {
        let ring = Ring::new(100 * BLOCK);
        let (other, mut held) = (begun(&ring, b"1"), begun(&ring, b"22"));
        for _ in 0..4 {
            put(&ring, &mut held, &large());
            put(&ring, &mut held, b"333");
        }
        assert_eq!((read(&ring, &held).len(), ring.size()), (9, 4 * BLOCK));
        ring.leave(&held);
        assert_eq!(
            (read(&ring, &other), ring.size()),
            (vec![1], 2 * BLOCK),
            "the other's, and the one that is written"
        );
        ring.leave(&other);
        assert_eq!(ring.size(), BLOCK);
    }

    #[test]
    fn the_oldest_goes_when_there_is_too_much_and_what_others_take_counts() {
        let ring = Ring::new(4 * BLOCK);
        assert!(ring.has_lost(&Held::default()) && !ring.is_pressing(&Held::default()), "nothing is there");
        let (first, mut held) = (begun(&ring, b"1"), begun(&ring, &large()));
        for _ in 0..3 {
            put(&ring, &mut held, &large());
        }
        let last = begun(&ring, b"1");
        assert_eq!((read(&ring, &held).len(), read(&ring, &first).len()), (4, 1));
        assert!(ring.is_pressing(&held) && !ring.has_lost(&held));
        assert!(!ring.is_pressing(&last), "it is not its turn");
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size(), ring.lost()), (4, 4 * BLOCK, 2));
        assert!(ring.has_lost(&held) && ring.has_lost(&first) && read(&ring, &first).is_empty());
        ring.leave(&first);
        ring.taken_elsewhere(3 * BLOCK);
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size()), (2, 2 * BLOCK), "so much stays in any case");
        assert_eq!((ring.lost(), ring.has_lost(&last)), (1, true), "the last one, with its block");
        [last, held].iter().for_each(|held| ring.leave(held));
        assert_eq!((ring.size(), ring.lost()), (BLOCK, 0));
    }

    #[test]
    fn who_meets_another_writes_elsewhere_and_a_trace_is_read_over_the_blocks_of_both() {
        let ring = Ring::with_lanes(8 * BLOCK, 2);
        let mut held = begun(&ring, b"1");
        thread::scope(|scope| {
            // Whoever insisted on this lane would wait for ever.
            let busy = ring.lanes[0].0.lock();
            scope.spawn(|| put(&ring, &mut held, b"22")).join().expect("it is written");
            drop(busy);
        });
        put(&ring, &mut held, b"333");
        assert_eq!((read(&ring, &held), ring.size()), (vec![3, 2, 1], 2 * BLOCK));
        let other = begun(&ring, &large());
        put(&ring, &mut held, &large());
        assert_eq!((read(&ring, &held).len(), ring.size()), (4, 3 * BLOCK), "one of them is full");
        ring.leave(&held);
        assert_eq!((read(&ring, &other).len(), ring.size()), (1, 3 * BLOCK));
        ring.leave(&other);
        assert_eq!((ring.size(), ring.lost()), (2 * BLOCK, 0), "those that are written");
    }

    #[test]
    fn traces_that_many_threads_write_at_once_stay_whole_and_leave_nothing_behind() {
        let ring = Ring::with_lanes(64 * BLOCK, 3);
        let rounds = |mark: u8| {
            for _ in 0..20 {
                let mut traces: [Held; 8] = Default::default();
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
