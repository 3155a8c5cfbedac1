//! How busy a core is, including interrupts and softirq, on any kernel and without hardware counters.
//!
//! The kernel's own figures do not serve. A process is not charged for a packet that never leaves softirq. Without
//! `CONFIG_IRQ_TIME_ACCOUNTING`, `/proc/stat` samples at each tick, and may count an interrupt of an idle core as idle.
//! So a thread of the lowest priority reads the clock in a loop, and adds up the time in which it did not run.

#![allow(unsafe_code, reason = "the standard library cannot set a scheduling policy")]

use anyhow::{Context, Result};
use std::io;
use std::time::{Duration, Instant};

/// Longer than one turn of the loop, and shorter than any interrupt that handles a packet.
const GAP_NS: u128 = 400;

/// The share of the next `window` in which `core` does any work, from 0 to 1.
pub(crate) fn busy(core: usize, window: Duration) -> Result<f64> {
    let meter = std::thread::spawn(move || {
        load::pin_to_core(core).and_then(|()| run_only_when_idle())?;
        let (start, end) = (Instant::now(), window.as_nanos());
        let (mut last, mut taken) = (0, 0);
        while last < end {
            let now = start.elapsed().as_nanos();
            if now - last > GAP_NS {
                taken += now - last;
            }
            last = now;
        }
        io::Result::Ok(taken as f64 / last as f64)
    });
    meter.join().expect("the meter does not panic").with_context(|| format!("cannot measure core {core}"))
}

fn run_only_when_idle() -> io::Result<()> {
    // SAFETY: the parameters outlive the call, which affects only this thread.
    let status = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &libc::sched_param { sched_priority: 0 }) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
