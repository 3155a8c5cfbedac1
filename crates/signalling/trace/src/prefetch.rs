//! CPU cache prefetching for trace memory, which has gone cold since the previous message. It affects only speed.

/// The cache line size in bytes.
#[cfg(target_arch = "x86_64")]
const CACHE_LINE_BYTES: usize = 64;

/// Prefetches the whole value for writing. A no-op except on x86-64.
#[cfg(target_arch = "x86_64")]
#[allow(unsafe_code, reason = "a hint to the processor has no safe form; it reads nothing and cannot fail")]
pub(super) fn fetch<T: ?Sized>(of: &T) {
    use std::arch::x86_64::{_MM_HINT_ET0, _mm_prefetch};
    let start = std::ptr::from_ref(of).cast::<i8>();
    for at in (0..size_of_val(of)).step_by(CACHE_LINE_BYTES) {
        // SAFETY: a prefetch is only a hint and is valid for any address.
        unsafe { _mm_prefetch::<_MM_HINT_ET0>(start.wrapping_add(at)) }
    }
}

/// A no-op: prefetching is implemented only for x86-64.
#[cfg(not(target_arch = "x86_64"))]
pub(super) const fn fetch<T: ?Sized>(_: &T) {}
