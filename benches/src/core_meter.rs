//! How busy a core is, including interrupts and softirq, on any kernel and without hardware counters.
//!
//! The kernel's own figures do not serve. A process is not charged for a packet that never leaves softirq. Without
//! `CONFIG_IRQ_TIME_ACCOUNTING`, `/proc/stat` samples at each tick, and may count an interrupt of an idle core as idle.
//! So a thread of the lowest priority reads the clock in a loop, and adds up the time in which it did not run.

#![allow(unsafe_code, reason = "the standard library cannot set a scheduling policy")]

use anyhow::{Context, Result};
use std::io;
use std::time::{Duration, Instant};

use crate::figure::Spread;

/// The most that a core may be busy in a sample. Beyond it, any switch costs the whole core divided by the load.
pub(crate) const MAX_CORE_LOAD: f64 = 0.95;
/// Longer than one turn of the loop, and shorter than any interrupt that handles a packet.
const GAP_NS: u128 = 400;

/// Shares of a core's time, from 0 to 1.
#[derive(Clone, Copy)]
pub(crate) struct CoreLoad {
    /// All work, and the time that a hypervisor took.
    pub(crate) busy: f64,
    /// The part of it in which the scheduler ran a task, or 0 if the kernel keeps no such statistics.
    pub(crate) tasks: f64,
}

/// Measures `core` for the next `window`.
pub(crate) fn measure(core: usize, window: Duration) -> Result<CoreLoad> {
    let meter = std::thread::spawn(move || {
        load::pin_to_core(core).and_then(|()| run_only_when_idle())?;
        let (waited, start, end) = (waited_ns(), Instant::now(), window.as_nanos());
        let (mut last, mut taken) = (0, 0);
        while last < end {
            let now = start.elapsed().as_nanos();
            if now - last > GAP_NS {
                taken += now - last;
            }
            last = now;
        }
        io::Result::Ok(CoreLoad { busy: taken as f64 / last as f64, tasks: (waited_ns() - waited) / last as f64 })
    });
    meter.join().expect("the meter does not panic").with_context(|| format!("cannot measure core {core}"))
}

/// The busy share of a core that runs no switch. It is a median, because the last switch may still be exiting.
pub(crate) fn baseline(core: usize) -> Result<f64> {
    let shares = (0..5).map(|_| Ok(measure(core, Duration::from_millis(200))?.busy)).collect::<Result<Vec<_>>>()?;
    Ok(Spread::of(&shares).expect("five samples").median)
}

/// How long this thread has waited for its core so far.
fn waited_ns() -> f64 {
    let statistics = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    statistics.split(' ').nth(1).and_then(|waited| waited.parse().ok()).unwrap_or_default()
}

fn run_only_when_idle() -> io::Result<()> {
    // SAFETY: the parameters outlive the call, which affects only this thread.
    let status = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &libc::sched_param { sched_priority: 0 }) };
    if status == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
