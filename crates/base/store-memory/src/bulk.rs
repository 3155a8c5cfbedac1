//! Marks work that briefly needs megabytes, so that the allocator keeps it apart from the memory of calls.

use std::cell::Cell;
use std::marker::PhantomData;

thread_local! {
    static IS_BULK: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is doing bulk work. It does not allocate.
#[must_use]
#[inline]
pub fn is_active() -> bool {
    IS_BULK.get()
}

/// Marks or unmarks all further work of this thread.
#[inline]
pub fn set(is_bulk: bool) {
    IS_BULK.set(is_bulk);
}

/// Marks this thread's work until the result is dropped.
#[must_use]
pub fn enter() -> Scope {
    Scope { was_bulk: IS_BULK.replace(true), _on_one_thread: PhantomData }
}

/// The result of [`enter`].
#[derive(Debug)]
pub struct Scope {
    was_bulk: bool,
    _on_one_thread: PhantomData<*const ()>,
}

impl Drop for Scope {
    fn drop(&mut self) {
        set(self.was_bulk);
    }
}
