//! Marks work that briefly needs megabytes, so that the allocator keeps it apart from the memory of calls.

use std::cell::Cell;
use std::marker::PhantomData;

thread_local! {
    static IS_BULK_ALLOCATING: Cell<bool> = const { Cell::new(false) };
    static IS_IN_BULK_SCOPE: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is doing bulk work. It does not allocate.
#[must_use]
#[inline]
pub fn is_active() -> bool {
    IS_BULK_ALLOCATING.get()
}

/// Marks or unmarks all further work of this thread.
#[inline]
pub fn set(is_bulk: bool) {
    IS_BULK_ALLOCATING.set(is_bulk);
}

/// Marks this thread's work until the result is dropped. The outermost scope then returns the freed memory to the
/// kernel, so that the steps of one job reuse it.
#[must_use]
pub fn enter() -> BulkAllocationScope {
    BulkAllocationScope {
        was_bulk: IS_BULK_ALLOCATING.replace(true),
        is_nested: IS_IN_BULK_SCOPE.replace(true),
        _on_one_thread: PhantomData,
    }
}

/// The result of [`enter`].
#[derive(Debug)]
pub struct BulkAllocationScope {
    was_bulk: bool,
    is_nested: bool,
    _on_one_thread: PhantomData<*const ()>,
}

impl Drop for BulkAllocationScope {
    fn drop(&mut self) {
        set(self.was_bulk);
        if !self.is_nested {
            IS_IN_BULK_SCOPE.set(false);
            return_free_pages();
        }
    }
}

/// By itself glibc shrinks only the top of an arena, so one long-lived block keeps all pages below it resident.
#[allow(unsafe_code, reason = "the standard library has no interface to glibc's allocator")]
fn return_free_pages() {
    // SAFETY: `malloc_trim` locks each arena, and releases only pages that no block uses.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}
