//! Holds the capabilities that loading needs no longer than that.

use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

const REQUIRED_CAPABILITIES: CapabilitySet =
    CapabilitySet::BPF.union(CapabilitySet::NET_ADMIN).union(CapabilitySet::PERFMON).union(CapabilitySet::NET_RAW);

/// Makes them effective if they are only permitted, as in the container image. If this fails, so does loading.
pub(crate) fn raise() {
    let _ = capabilities(None).and_then(|held| {
        set_capabilities(
            None,
            CapabilitySets { effective: held.effective | (held.permitted & REQUIRED_CAPABILITIES), ..held },
        )
    });
}

/// Whether this thread has `CAP_PERFMON`, for which the kernel also accepts `CAP_SYS_ADMIN`.
pub(crate) fn has_perfmon() -> bool {
    capabilities(None).is_ok_and(|held| held.effective.intersects(CapabilitySet::PERFMON | CapabilitySet::SYS_ADMIN))
}

/// Gives up `CAP_BPF`, `CAP_NET_ADMIN`, `CAP_PERFMON` and `CAP_NET_RAW` for good, in this thread and in those that it
/// starts. Loaded programs and open sockets need none of them.
pub fn drop_capabilities() {
    // Dropping needs no privilege.
    let _ = capabilities(None).and_then(|CapabilitySets { effective, permitted, inheritable }| {
        let [effective, permitted, inheritable] =
            [effective, permitted, inheritable].map(|set| set - REQUIRED_CAPABILITIES);
        set_capabilities(None, CapabilitySets { effective, permitted, inheritable })
    });
}
