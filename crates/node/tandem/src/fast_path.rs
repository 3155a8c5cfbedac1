//! Loads the kernel fast path for RTP as `[media] kernel` asks, and keeps it attached.

use crate::config::KernelFeatureMode;
use fastpath::FastPath;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;

/// How often the node looks for interfaces that were created again.
const FAST_PATH_REATTACH_INTERVAL: Duration = Duration::from_secs(2);

/// The loaded fast path, or why there is none; `None` if it was not tried.
pub(crate) struct FastPathStatus(Option<Result<Arc<FastPath>, fastpath::Error>>);

impl FastPathStatus {
    /// Loads the fast path, and then drops the capabilities for that. Each thread has its own, so this must run before
    /// any other thread starts.
    ///
    /// # Errors
    /// Fails if the fast path is required but unavailable.
    pub(crate) fn load(wanted: KernelFeatureMode, media: &relay::Options) -> Result<Self, fastpath::Error> {
        let loaded = is_tried(wanted, media).then(|| media.load_fast_path());
        fastpath::drop_capabilities();
        match loaded {
            Some(Err(error)) if wanted == KernelFeatureMode::Required => Err(error),
            loaded => Ok(Self(loaded)),
        }
    }

    /// Why RTP is forwarded in userspace although the kernel was tried.
    pub(crate) fn finding(&self) -> Option<api::Finding> {
        let (severity, why, fix) = match self.0.as_ref()? {
            Ok(path) => (api::Severity::Warning, path.attach().err()?.to_string(), "drain and restart the node"),
            Err(error) => {
                let fix = "see docs/operate/kernel-forwarding.md, or set `kernel = \"off\"` in [media]";
                (api::Severity::Notice, error.to_string(), fix)
            }
        };
        Some(severity.finding("kernel", format!("kernel forwarding is unavailable, so RTP takes more CPU: {why}"), fix))
    }

    /// Logs the outcome in one line, and returns the fast path.
    pub(crate) fn report(&self) -> Option<Arc<FastPath>> {
        match self.0.as_ref()? {
            Ok(path) => {
                tracing::info!(interfaces = path.interfaces().join(","), "media: plain RTP is forwarded in the kernel");
                Some(Arc::clone(path))
            }
            Err(error) => {
                tracing::info!("media: RTP is forwarded in userspace; the kernel fast path is unavailable: {error}");
                None
            }
        }
    }
}

fn is_tried(wanted: KernelFeatureMode, media: &relay::Options) -> bool {
    // Calls on loopback are demos and tests, which should leave the machine's interfaces alone.
    wanted == KernelFeatureMode::Required
        || (wanted == KernelFeatureMode::Auto && !media.addresses.iter().all(IpAddr::is_loopback))
}

/// Gives `media` shared sockets if they are `wanted`, or returns the finding that says why it has none. This must run
/// before [`FastPathStatus::load`], which drops the capabilities.
///
/// # Errors
/// Fails if they are required but unavailable.
pub(crate) fn share_sockets(
    wanted: KernelFeatureMode,
    media: &mut relay::Options,
) -> Result<Option<api::Finding>, fastpath::Error> {
    match is_tried(wanted, media).then(|| media.open_shared_sockets()).transpose() {
        Ok(sockets) => {
            media.shared_sockets = sockets;
            Ok(None)
        }
        Err(error) if wanted == KernelFeatureMode::Required => Err(error),
        Err(error) => {
            let fix = "see docs/operate/kernel-forwarding.md, or set `shared_sockets = false` in [media]";
            let text = format!("shared sockets are unavailable, so SRTP takes more CPU: {error}");
            Ok(Some(api::Severity::Notice.finding("kernel", text, fix)))
        }
    }
}

/// The service that restores forwarding after a bridge, bond or VLAN was deleted and created again, and restarts the
/// process that continues it after a crash.
pub(crate) fn service(path: Arc<FastPath>) -> ServiceSpec {
    ServiceSpec::new("kernel_forwarding", path, |path| async move {
        let (mut was_attached, mut was_kept) = (true, true);
        loop {
            let path = Arc::clone(&*path);
            let (attached, kept) = supervise::blocking(move || (path.attach(), path.ensure_keeper())).await;
            for interface in attached.iter().flatten() {
                tracing::info!(interface, "media: kernel forwarding resumes on an interface that was created again");
            }
            if let Some(error) = attached.as_ref().err().filter(|_| was_attached) {
                tracing::error!(%error, "media: failed to attach to an interface; its RTP is forwarded in userspace");
            }
            if let Some(error) = kept.as_ref().err().filter(|_| was_kept) {
                tracing::error!(%error, "media: failed to start rtp-keeper; a crash would interrupt the calls' audio");
            }
            (was_attached, was_kept) = (attached.is_ok(), kept.is_ok());
            tokio::time::sleep(supervise::until_tick(FAST_PATH_REATTACH_INTERVAL)).await;
        }
    })
}
