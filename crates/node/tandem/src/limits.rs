//! Process limits, signals, exit and the state of the kernel's clock.

#![allow(unsafe_code, reason = "these system calls have no safe wrapper among our dependencies")]

/// Raises the soft limit of open files to the hard limit, and returns the resulting limit.
pub(crate) fn raise_open_files() -> u64 {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls read or write only the struct that they are given.
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) != 0 {
            return 0;
        }
        limit.rlim_cur = limit.rlim_max;
        libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
        libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit);
    }
    limit.rlim_cur
}

/// Whether NTP disciplines the clock; `None` if a sandbox such as systemd's `ProtectClock=` forbids asking.
pub(crate) fn is_clock_synchronised() -> Option<bool> {
    // SAFETY: the struct consists of integers, and with `modes` at 0 the call only fills it in.
    let (state, clock) = unsafe {
        let mut clock: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&mut clock), clock)
    };
    // The kernel caps the error at 16 s. Its status flag is no guide, because chrony may leave that unset.
    (state >= 0).then_some(clock.maxerror < 16_000_000)
}

/// Exits immediately. With exit(3), RocksDB would wait for its threads, forever if one still has a store open. The
/// stored data is crash-safe.
pub(crate) fn leave(code: u8) -> ! {
    // SAFETY: `_exit` takes no pointer, and no code of this process runs after it.
    unsafe { libc::_exit(code.into()) }
}

/// Sends SIGTERM to one of our processes.
pub(crate) fn terminate(pid: u32) {
    let Ok(pid) = libc::pid_t::try_from(pid) else { return };
    // SAFETY: kill takes no pointer; the process is a child of ours that has not been waited for.
    unsafe {
        libc::kill(pid, libc::SIGTERM);
    }
}
