//! Process limits, signals and exit.

#![allow(unsafe_code, reason = "getrlimit, setrlimit, kill and _exit have no safe wrapper among our dependencies")]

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
