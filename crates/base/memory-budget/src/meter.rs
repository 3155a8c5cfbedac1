//! Counts the bytes that each thread holds.

#![allow(unsafe_code, reason = "an allocator is unsafe by its trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// The bytes that glibc stores in front of a block.
const BLOCK_HEADER_BYTES: usize = 8;
/// glibc rounds a block with its header up to a multiple of this.
const BLOCK_ALIGN_BYTES: usize = 16;
/// glibc's smallest block.
const MIN_BLOCK_BYTES: usize = 32;

/// What a thread has allocated and not freed since its count was set, in bytes.
#[derive(Clone, Copy, Default)]
pub(crate) struct ThreadUsage {
    /// Negative if the thread has freed older blocks, or those of other threads.
    pub(crate) held: i64,
    /// The highest value of `held`.
    pub(crate) peak: i64,
}

thread_local! {
    pub(crate) static THREAD_USAGE: Cell<ThreadUsage> = const { Cell::new(ThreadUsage { held: 0, peak: 0 }) };
}

/// The system allocator, counting each block for the thread that allocates or frees it. A budget sees only the blocks
/// that come from here.
pub struct MeteredSystem;

/// The memory that a block of `size` bytes occupies. Rows consist of small blocks, whose overhead is considerable.
#[inline]
fn footprint(size: usize) -> i64 {
    let bytes = (size + BLOCK_HEADER_BYTES).next_multiple_of(BLOCK_ALIGN_BYTES).max(MIN_BLOCK_BYTES);
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

#[inline]
fn count(bytes: i64) {
    let usage = THREAD_USAGE.get();
    let held = usage.held.saturating_add(bytes);
    THREAD_USAGE.set(ThreadUsage { held, peak: usage.peak.max(held) });
}

// SAFETY: every call is passed on to the system allocator unchanged, and counting neither allocates nor panics.
unsafe impl GlobalAlloc for MeteredSystem {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(footprint(layout.size()));
        // SAFETY: the caller upholds the trait's contract.
        unsafe { System.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(footprint(layout.size()));
        // SAFETY: the caller upholds the trait's contract.
        unsafe { System.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(-footprint(layout.size()));
        // SAFETY: the caller upholds the trait's contract.
        unsafe { System.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(footprint(size) - footprint(layout.size()));
        // SAFETY: the caller upholds the trait's contract.
        unsafe { System.realloc(block, layout, size) }
    }
}
