//! Loads the kernel fast path for RTP as `[media] kernel` asks.

use crate::config::Kernel;
use fastpath::FastPath;
use std::net::IpAddr;
use std::sync::Arc;

/// The loaded fast path, or why there is none; `None` if it was not tried.
pub(crate) struct Outcome(Option<Result<Arc<FastPath>, fastpath::Error>>);

impl Outcome {
    /// Loads the fast path, and then drops the capabilities for that. Each thread has its own, so this must run before
    /// any other thread starts.
    ///
    /// # Errors
    /// Fails if the fast path is required but unavailable.
    pub(crate) fn load(wanted: Kernel, media: &relay::Options) -> Result<Self, fastpath::Error> {
        // Calls on loopback are demos and tests, which should leave the machine's interfaces alone.
        let is_local = media.addresses.iter().all(IpAddr::is_loopback);
        let is_tried = wanted == Kernel::Required || (wanted == Kernel::Auto && !is_local);
        let loaded = is_tried.then(|| media.load_fast_path());
        fastpath::drop_capabilities();
        match loaded {
            Some(Err(error)) if wanted == Kernel::Required => Err(error),
            loaded => Ok(Self(loaded)),
        }
    }

    /// Logs the outcome in one line, and returns the fast path.
    pub(crate) fn report(self) -> Option<Arc<FastPath>> {
        match self.0? {
            Ok(path) => {
                tracing::info!(interfaces = path.interfaces().join(","), "media: plain RTP is forwarded in the kernel");
                Some(path)
            }
            Err(error) => {
                tracing::info!("media: RTP is forwarded in userspace; the kernel fast path is unavailable: {error}");
                None
            }
        }
    }
}
