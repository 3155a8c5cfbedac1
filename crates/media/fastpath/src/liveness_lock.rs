//! Shows the keeper at once that the node has died, by a robust mutex in shared memory.
//!
//! A dying process keeps its descriptors until all its threads have run and its memory is freed, which can take over a
//! second. The kernel releases a robust mutex before that, as soon as the thread that holds it exits.

#![allow(unsafe_code, reason = "the standard library has no mutex that processes can share")]

use rustix::fs::{MemfdFlags, ftruncate, memfd_create};
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::mpsc;

const PTHREAD_MUTEX_BYTES: usize = size_of::<libc::pthread_mutex_t>();

/// Holds the mutex until it is dropped or the process dies.
pub(crate) struct ProcessLivenessLock {
    _release: mpsc::SyncSender<()>,
}

impl ProcessLivenessLock {
    /// Also returns the descriptor for [`wait`].
    pub(crate) fn hold() -> io::Result<(Self, OwnedFd)> {
        let ((release, released), (report, reported)) = (mpsc::sync_channel::<()>(0), mpsc::sync_channel(1));
        // Other threads may end while the process lives.
        std::thread::Builder::new().name("lifeline".to_owned()).spawn(move || match MappedMutex::create_locked() {
            Ok((_mapping, memory)) => drop((report.send(Ok(memory)), released.recv())),
            Err(error) => drop(report.send(Err(error))),
        })?;
        Ok((Self { _release: release }, reported.recv().map_err(io::Error::other)??))
    }
}

/// Blocks until the [`ProcessLivenessLock`] of this descriptor ends, and returns whether its holder has died.
pub(crate) fn wait(memory: BorrowedFd<'_>) -> io::Result<bool> {
    match MappedMutex::new(memory)?.lock() {
        libc::EOWNERDEAD => Ok(true),
        code => check(code).map(|()| false),
    }
}

/// The mutex in this process. Dropping it unlocks the mutex.
struct MappedMutex(*mut libc::pthread_mutex_t);

impl MappedMutex {
    fn new(memory: BorrowedFd<'_>) -> io::Result<Self> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        // SAFETY: the kernel chooses the address, so no existing memory is affected.
        let address = unsafe {
            libc::mmap(std::ptr::null_mut(), PTHREAD_MUTEX_BYTES, access, libc::MAP_SHARED, memory.as_raw_fd(), 0)
        };
        if address == libc::MAP_FAILED { Err(io::Error::last_os_error()) } else { Ok(Self(address.cast())) }
    }

    fn create_locked() -> io::Result<(Self, OwnedFd)> {
        let memory = memfd_create("lifeline", MemfdFlags::CLOEXEC)?;
        ftruncate(&memory, PTHREAD_MUTEX_BYTES as u64)?;
        let (mapping, mut attributes) = (Self::new(memory.as_fd())?, MaybeUninit::uninit());
        let attributes = attributes.as_mut_ptr();
        // SAFETY: the first call initialises the attributes. The mapping is page-aligned, and not shared yet.
        unsafe {
            check(libc::pthread_mutexattr_init(attributes))?;
            check(libc::pthread_mutexattr_setpshared(attributes, libc::PTHREAD_PROCESS_SHARED))?;
            check(libc::pthread_mutexattr_setrobust(attributes, libc::PTHREAD_MUTEX_ROBUST))?;
            check(libc::pthread_mutex_init(mapping.0, attributes))?;
        }
        check(mapping.lock()).map(|()| (mapping, memory))
    }

    fn lock(&self) -> libc::c_int {
        // SAFETY: `create_locked` initialises the mutex before it returns the descriptor.
        unsafe { libc::pthread_mutex_lock(self.0) }
    }
}

impl Drop for MappedMutex {
    fn drop(&mut self) {
        // SAFETY: a robust mutex rejects an unlock by any thread but its holder. Once unlocked, it has left this
        // thread's robust list, so nothing refers to the mapping.
        unsafe {
            libc::pthread_mutex_unlock(self.0);
            libc::munmap(self.0.cast(), PTHREAD_MUTEX_BYTES);
        }
    }
}

fn check(code: libc::c_int) -> io::Result<()> {
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn death_is_seen_while_memory_and_descriptors_remain() {
        let holder = std::thread::spawn(|| {
            let (mapping, memory) = MappedMutex::create_locked().unwrap();
            std::mem::forget(mapping);
            memory
        });
        assert!(wait(holder.join().unwrap().as_fd()).unwrap());
    }

    #[test]
    fn releasing_the_lock_is_not_reported_as_a_crash() {
        let (lifeline, memory) = ProcessLivenessLock::hold().unwrap();
        drop(lifeline);
        assert!(!wait(memory.as_fd()).unwrap());
    }
}
