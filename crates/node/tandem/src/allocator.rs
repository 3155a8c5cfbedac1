//! The global allocator: mimalloc for small blocks, requesting alignment only beyond its default, and the system
//! allocator for large ones.
//!
//! The mimalloc crate's own wrapper always requests an alignment. mimalloc then takes a slower path for blocks over a
//! kilobyte or on a full page, over-allocates, and frees other blocks on that page more slowly.
//!
//! mimalloc also requests huge pages. They make calls cheaper, since a call's allocations are small and reused by the
//! next call. But a thread that touches a new huge page waits while the kernel zeroes 2 MB or compacts memory: tens of
//! milliseconds during an import of a million rates. Large blocks mostly come from such work.
//!
//! By default mimalloc returns each small page that has been free for a second, which splits a huge page. With half of
//! them split, each call takes 2 to 3 % more CPU, so [`configure`] sets the purge size to a huge page. mimalloc
//! still splits a huge page that is partly reused before the purge.
//!
//! Each thread has its own mimalloc pages for every block size, and in huge pages all of them are resident: about 3 MB
//! per thread. A burst of requests or a slow disk can start hundreds of blocking threads. These threads therefore use
//! the system allocator for all blocks ([`runtime`]), as does [`bulk`] work. So do the threads of background services
//! ([`configure`]), which work in bursts.
//!
//! These threads still free the blocks of calls. By default, mimalloc hands a full page to the thread that frees a
//! block in it, if that thread has no page of this block size. A thread that never allocates from the page keeps it
//! from all others: about 0.6 MB per thread. [`configure`] therefore disables that.
//!
//! Only blocks of the system allocator count towards a [memory budget](memory_budget). Jobs with a budget are bulk
//! work, and the small blocks of calls cost nothing extra.

#![allow(unsafe_code, reason = "an allocator is unsafe by its trait")]

use kv_store::bulk;
use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc, mi_realloc_aligned, mi_zalloc, mi_zalloc_aligned,
};
use memory_budget::MeteredSystem;
use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{c_int, c_long, c_void};
use std::time::Duration;
use tokio::runtime::Builder;

/// mimalloc's minimum alignment for blocks of at least this size (`MI_MAX_ALIGN_SIZE`). Smaller ones get half.
const MIN_ALIGN_BYTES: usize = 16;

/// Blocks of at least this size use the system allocator.
const LARGE_ALLOCATION_BYTES: usize = 32 << 10;

/// glibc maps blocks of at least this size separately, and unmaps them when they are freed. This is its initial value.
#[cfg(target_env = "gnu")]
const MMAP_THRESHOLD_BYTES: c_int = 128 << 10;

/// An idle blocking thread ends after this time, which frees its stack and its cache of glibc blocks. tokio gives jobs
/// to the idle threads in turn, so the pool shrinks only to the number of jobs in this time; with the default of 10 s,
/// light traffic keeps all threads of the largest burst. Jobs that run every second reuse their thread.
const BLOCKING_THREAD_IDLE_TIMEOUT: Duration = Duration::from_millis(1_250);

/// The index of `mi_option_allow_thp` in `mimalloc.h`; the crate names only older options.
const MIMALLOC_HUGE_PAGES_OPTION: c_int = 43;
/// The value of mimalloc's huge page option that enables huge pages and returns memory only in whole huge pages.
const MIMALLOC_WHOLE_HUGE_PAGES: c_long = 2;
/// The index of `mi_option_page_reclaim_on_free`.
const MIMALLOC_RECLAIM_ON_FREE_OPTION: c_int = 35;
/// The value of that option with which a thread takes over a page only to allocate from it.
const MIMALLOC_NEVER_RECLAIM_ON_FREE: c_long = -1;

unsafe extern "C" {
    fn mi_option_set_default(option: c_int, value: c_long);
    fn mi_is_in_heap_region(block: *const c_void) -> bool;
}

/// Makes mimalloc return memory only in whole huge pages. `MIMALLOC_ALLOW_THP` overrides this.
/// Keeps its pages from threads that only free blocks.
///
/// Also limits glibc to one arena per core instead of eight, because each arena keeps the most it has ever held, and
/// keeps large blocks out of them. By default, freeing one large block admits all smaller ones to the arenas, which
/// RocksDB's write buffers then fragment.
///
/// Service threads that start afterwards use the system allocator.
pub(crate) fn configure() {
    supervise::on_thread_start(|| bulk::set(true));
    // SAFETY: mimalloc checks the option index, and reads the value when it next returns memory.
    unsafe { mi_option_set_default(MIMALLOC_HUGE_PAGES_OPTION, MIMALLOC_WHOLE_HUGE_PAGES) }
    // SAFETY: mimalloc checks the option index, and accepts a change of this option at any time.
    unsafe { mi_option_set_default(MIMALLOC_RECLAIM_ON_FREE_OPTION, MIMALLOC_NEVER_RECLAIM_ON_FREE) }
    // SAFETY: `mallopt` only stores the number.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
    }
    #[cfg(target_env = "gnu")]
    if let Some(cores) = std::thread::available_parallelism().ok().and_then(|cores| cores.get().try_into().ok()) {
        // SAFETY: `mallopt` only stores the number.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, cores) };
    }
}

/// A builder of a runtime whose workers use mimalloc, and whose blocking threads do not.
pub(crate) fn runtime() -> Builder {
    let mut builder = Builder::new_multi_thread();
    // Only workers park.
    builder.on_thread_start(|| bulk::set(true)).on_thread_park(|| bulk::set(false));
    builder.thread_keep_alive(BLOCKING_THREAD_IDLE_TIMEOUT);
    builder
}

/// Dispatches to mimalloc or the system allocator by block size and thread.
pub(crate) struct Allocator;

/// Whether a default allocation satisfies this layout's alignment.
const fn is_plain(layout: Layout) -> bool {
    layout.align() <= MIN_ALIGN_BYTES && layout.align() <= layout.size()
}

#[inline]
fn uses_system(size: usize) -> bool {
    size >= LARGE_ALLOCATION_BYTES || bulk::is_active()
}

#[inline]
fn is_from_system(block: *const u8) -> bool {
    // SAFETY: this looks up any address without reading it.
    !unsafe { mi_is_in_heap_region(block.cast()) }
}

// SAFETY: each block has at least its layout's size and alignment, and is freed by the allocator that it came from.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if uses_system(layout.size()) {
            // SAFETY: the caller upholds the trait's contract.
            return unsafe { MeteredSystem.alloc(layout) };
        }
        // SAFETY: mimalloc takes any size, and an alignment that is a power of two, as a layout's is.
        let block = unsafe {
            if is_plain(layout) { mi_malloc(layout.size()) } else { mi_malloc_aligned(layout.size(), layout.align()) }
        };
        block.cast()
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if uses_system(layout.size()) {
            // SAFETY: the caller upholds the trait's contract.
            return unsafe { MeteredSystem.alloc_zeroed(layout) };
        }
        // SAFETY: as above.
        let block = unsafe {
            if is_plain(layout) { mi_zalloc(layout.size()) } else { mi_zalloc_aligned(layout.size(), layout.align()) }
        };
        block.cast()
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if is_from_system(block) {
            // SAFETY: the block came from the system allocator.
            return unsafe { MeteredSystem.dealloc(block, layout) };
        }
        // SAFETY: by the trait's contract, the block came from this allocator.
        unsafe { mi_free(block.cast()) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        let (from_system, to_system) = (is_from_system(block), uses_system(size));
        if from_system && to_system {
            // SAFETY: the block came from the system allocator.
            return unsafe { MeteredSystem.realloc(block, layout, size) };
        }
        if from_system != to_system {
            // SAFETY: the caller guarantees that the size is valid for this alignment, and only the smaller of the two
            // sizes is copied.
            return unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, layout.size().min(size));
                    self.dealloc(block, layout);
                }
                moved
            };
        }
        // SAFETY: the block came from this allocator. A block that shrinks below its alignment requests it explicitly.
        let block = unsafe {
            if is_plain(layout) && layout.align() <= size {
                mi_realloc(block.cast(), size)
            } else {
                mi_realloc_aligned(block.cast(), size, layout.align())
            }
        };
        block.cast()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::{CStr, c_char};
    use std::sync::{Arc, Barrier, mpsc};

    unsafe extern "C" {
        fn mi_options_print_out(out: extern "C" fn(*const c_char, *mut c_void), to: *mut c_void);
    }

    extern "C" fn note(text: *const c_char, to: *mut c_void) {
        // SAFETY: mimalloc passes a NUL-terminated string, and `to` as it was given below.
        unsafe { (*to.cast::<String>()).push_str(&CStr::from_ptr(text).to_string_lossy()) }
    }

    #[test]
    fn huge_page_option_index_matches_this_mimalloc_version() {
        configure();
        let mut options = String::new();
        // SAFETY: `note` has exclusive access to the text until this returns.
        unsafe { mi_options_print_out(note, (&raw mut options).cast()) }
        assert!(options.contains("option 'allow_thp': 2"), "{options}");
    }

    #[test]
    fn blocking_threads_use_the_system_allocator_and_exchange_blocks_with_workers() {
        fn grow(mut block: Vec<u8>) -> Vec<u8> {
            block.reserve(block.capacity() * 2);
            block
        }
        let (runtime, began) = (runtime().worker_threads(1).build().unwrap(), std::time::Instant::now());
        while runtime.metrics().worker_park_count(0) == 0 {
            assert!(began.elapsed().as_secs() < 30, "the worker never became idle");
            std::thread::yield_now();
        }
        let block = vec![7; 100];
        let block = runtime.block_on(runtime.spawn_blocking(move || grow(block))).unwrap();
        assert!(is_from_system(block.as_ptr()));
        let block = runtime.block_on(runtime.spawn(async move { grow(block) })).unwrap();
        assert!(!is_from_system(block.as_ptr()));
        assert_eq!(block, [7; 100]);
    }

    #[test]
    fn a_blocking_thread_that_frees_a_block_does_not_keep_its_page() {
        type PageVisitor = extern "C" fn(*const c_void, *const c_void, *mut c_void, usize, *mut c_void) -> bool;
        unsafe extern "C" {
            fn mi_theap_get_default() -> *const c_void;
            fn mi_theap_visit_blocks(heap: *const c_void, blocks: bool, visit: PageVisitor, to: *mut c_void) -> bool;
        }
        extern "C" fn count(_: *const c_void, _: *const c_void, _: *mut c_void, _: usize, to: *mut c_void) -> bool {
            // SAFETY: `to` is the counter of `own_pages`.
            unsafe { *to.cast::<usize>() += 1 };
            true
        }
        fn own_pages() -> usize {
            let mut pages = 0_usize;
            // SAFETY: the heap is this thread's, and `count` has exclusive access to the counter until this returns.
            unsafe { mi_theap_visit_blocks(mi_theap_get_default(), false, count, (&raw mut pages).cast()) };
            pages
        }
        configure();
        let runtime = runtime().worker_threads(1).build().unwrap();
        // These fill many pages.
        let mut blocks = vec![vec![7_u8; 1_500]; 1_000];
        let block = blocks.swap_remove(500);
        assert!(!is_from_system(block.as_ptr()) && own_pages() > 0);
        let freeing = runtime.spawn_blocking(move || {
            let before = own_pages();
            drop(block);
            own_pages() - before
        });
        assert_eq!(runtime.block_on(freeing).unwrap(), 0);
    }

    #[test]
    fn the_threads_of_a_burst_end_under_light_traffic() {
        const BURST_THREADS: usize = 64;
        const JOB_INTERVAL: Duration = Duration::from_millis(100);
        let (stopping, stops) = mpsc::channel();
        let runtime = runtime().worker_threads(1).on_thread_stop(move || _ = stopping.send(())).build().unwrap();
        let all_started = Arc::new(Barrier::new(BURST_THREADS + 1));
        for _ in 0..BURST_THREADS {
            let barrier = Arc::clone(&all_started);
            runtime.spawn_blocking(move || barrier.wait());
        }
        all_started.wait();
        let (began, mut ended) = (std::time::Instant::now(), 0);
        while ended < BURST_THREADS / 2 {
            assert!(began.elapsed().as_secs() < 30, "only {ended} threads ended");
            runtime.block_on(runtime.spawn_blocking(|| ())).unwrap();
            ended += usize::from(stops.recv_timeout(JOB_INTERVAL).is_ok());
        }
    }

    #[test]
    fn bulk_work_uses_the_system_allocator_while_it_lasts() {
        let uses_system = || is_from_system(std::hint::black_box(vec![7_u8; 100]).as_ptr());
        let outer = bulk::enter();
        drop(bulk::enter());
        assert!(uses_system());
        drop(outer);
        assert!(!uses_system());
    }

    #[test]
    fn every_block_is_aligned_and_keeps_its_content() {
        let mut blocks = Vec::new();
        for size in (1..200).chain([1_000, 1_024, 1_025, 1_500, 4_096, 5_000, 32_767, 32_768, 70_000, 3_000_000]) {
            for align in [1, 2, 4, 8, 16, 32, 64, 4_096] {
                let layout = Layout::from_size_align(size, align).expect("a layout");
                // SAFETY: the block is written within its size, reallocated, and freed with its new layout.
                unsafe {
                    let block = Allocator.alloc(layout);
                    assert_eq!(block.align_offset(align), 0, "{layout:?}");
                    block.write_bytes(7, size);
                    let (other, zeroed) = (size / 2 + 300, Allocator.alloc_zeroed(layout));
                    assert!(
                        zeroed.align_offset(align) == 0 && *zeroed == 0 && *zeroed.add(size - 1) == 0,
                        "{layout:?}"
                    );
                    Allocator.dealloc(zeroed, layout);
                    let moved = Allocator.realloc(block, layout, other);
                    assert!(moved.align_offset(align) == 0 && *moved.add(size.min(other) - 1) == 7, "{layout:?}");
                    blocks.push((moved, Layout::from_size_align(other, align).expect("a layout")));
                }
            }
        }
        for (block, layout) in blocks {
            // SAFETY: the block was allocated with this layout and has not been freed.
            unsafe { Allocator.dealloc(block, layout) }
        }
    }
}
