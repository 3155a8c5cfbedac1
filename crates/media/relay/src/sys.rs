//! The system calls of a relay worker: epoll, eventfd and the thread's CPU clock.

use rustix::buffer::spare_capacity;
use rustix::event::{EventfdFlags, Timespec, epoll, eventfd};
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// A level-triggered epoll set: a socket that was not drained is reported again.
pub(crate) struct Poller(OwnedFd);

impl Poller {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    /// Watches `source` for readability. Closing the source removes it.
    pub(crate) fn add(&self, source: BorrowedFd<'_>, token: u64) -> io::Result<()> {
        Ok(epoll::add(&self.0, source, epoll::EventData::new_u64(token), epoll::EventFlags::IN)?)
    }

    /// Reports `wakeup` once after each wake. It is edge-triggered, which saves the read that would reset it.
    pub(crate) fn add_wakeup(&self, wakeup: &Wakeup, token: u64) -> io::Result<()> {
        Ok(epoll::add(
            &self.0,
            &wakeup.0,
            epoll::EventData::new_u64(token),
            epoll::EventFlags::IN | epoll::EventFlags::ET,
        )?)
    }

    /// Stops watching a source that stays open.
    pub(crate) fn remove(&self, source: BorrowedFd<'_>) {
        // This fails only for a source that was not being watched.
        let _ = epoll::delete(&self.0, source);
    }

    /// Waits until a source is readable or `timeout` has passed, rounded up to milliseconds.
    pub(crate) fn wait(&self, ready: &mut ReadyEvents, timeout: Option<Duration>) -> io::Result<()> {
        let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
        ready.0.clear();
        match epoll::wait(&self.0, spare_capacity(&mut ready.0), timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Lowers the scheduling priority of the calling thread, to a third of the CPU share of other threads.
pub(crate) fn yield_to_other_threads() {
    // Raising the nice value needs no privilege, and the thread works the same without it.
    let _ = rustix::process::nice(5);
}

/// The events of the last wait.
pub(crate) struct ReadyEvents(Vec<epoll::Event>);

impl ReadyEvents {
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self(Vec::with_capacity(capacity))
    }

    pub(crate) fn tokens(&self) -> impl Iterator<Item = u64> + '_ {
        self.0.iter().map(|event| event.data.u64())
    }

    /// Whether more sources may be readable than were reported.
    pub(crate) fn is_full(&self) -> bool {
        self.0.len() == self.0.capacity()
    }
}

/// An eventfd that interrupts a worker's wait.
pub(crate) struct Wakeup(OwnedFd);

impl Wakeup {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
    }

    /// Wakes the worker. This never blocks.
    pub(crate) fn wake(&self) {
        let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
    }

    pub(crate) fn fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// The most files that the process may open.
pub(crate) fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Grows the process's file descriptor table to `count` entries, or to the process limit.
///
/// The kernel doubles a full table, and in a multi-threaded process each doubling waits milliseconds for an RCU grace
/// period. That is better done at startup than during a call.
pub(crate) fn reserve_descriptors(count: u64, any: BorrowedFd<'_>) {
    let limit = descriptor_limit();
    let highest = i32::try_from(count.min(limit.saturating_sub(1))).unwrap_or(i32::MAX);
    // The table keeps its size when the duplicate is closed.
    drop(rustix::io::fcntl_dupfd_cloexec(any, highest));
}

/// User and system CPU time of the calling thread.
pub(crate) fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wakeups_are_reported_once() {
        let (poller, wakeup) = (Poller::new().expect("epoll"), Wakeup::new().expect("eventfd"));
        let mut ready = ReadyEvents::with_capacity(4);
        poller.add_wakeup(&wakeup, 7).expect("added");
        poller.wait(&mut ready, Some(Duration::ZERO)).expect("waited");
        assert_eq!(ready.tokens().count(), 0);
        wakeup.wake();
        wakeup.wake();
        poller.wait(&mut ready, None).expect("waited");
        assert_eq!(ready.tokens().collect::<Vec<_>>(), [7]);

        poller.wait(&mut ready, Some(Duration::ZERO)).expect("waited");
        assert_eq!(ready.tokens().count(), 0);
    }

    #[test]
    fn the_cpu_clock_runs_only_forward() {
        let before = thread_cpu();
        assert!(thread_cpu() >= before);
    }
}
