//! Tracks termination signals. The demo cannot simply exit, because its node processes would keep running.

use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{SignalKind, signal};

static GOT_TERMINATION_SIGNAL: AtomicBool = AtomicBool::new(false);

/// Installs handlers for Ctrl-C, SIGTERM and SIGHUP. A second signal exits immediately.
///
/// # Errors
/// Fails if the handlers cannot be installed.
pub(super) fn listen() -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let entered = runtime.enter();
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut hangup = signal(SignalKind::hangup())?;
    drop(entered);
    let mut next = async move || {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            _ = hangup.recv() => {}
        }
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(next());
        GOT_TERMINATION_SIGNAL.store(true, Ordering::Relaxed);
        runtime.block_on(next());
        std::process::exit(1);
    })?;
    Ok(())
}

/// Whether a termination signal has arrived.
pub(super) fn to_end() -> bool {
    GOT_TERMINATION_SIGNAL.load(Ordering::Relaxed)
}
