//! The state of a codec in a C library that is loaded at run time.

#![allow(unsafe_code, reason = "calls into a C library")]

use std::ffi::c_void;
use std::ptr::NonNull;

/// A pointer to a library's encoder or decoder.
pub(crate) type CodecPtr = *mut c_void;
/// The function that frees one.
pub(crate) type DestroyFn = unsafe extern "C" fn(CodecPtr);

/// Owns an encoder or decoder, and frees it when dropped.
pub(crate) struct NativeCodec {
    pointer: NonNull<c_void>,
    destroy: DestroyFn,
}

// SAFETY: the state is plain memory that only this value refers to.
unsafe impl Send for NativeCodec {}

impl NativeCodec {
    /// Takes ownership of `pointer`; `None` if it is null.
    ///
    /// # Safety
    /// `destroy` must be the function that frees `pointer`, and its library must stay loaded.
    pub(crate) unsafe fn new(pointer: CodecPtr, destroy: DestroyFn) -> Option<Self> {
        Some(Self { pointer: NonNull::new(pointer)?, destroy })
    }

    pub(crate) const fn raw(&mut self) -> CodecPtr {
        self.pointer.as_ptr()
    }
}

impl Drop for NativeCodec {
    fn drop(&mut self) {
        // SAFETY: guaranteed by the caller of `new`; the pointer is not used again.
        unsafe { (self.destroy)(self.pointer.as_ptr()) };
    }
}
