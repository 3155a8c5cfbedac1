//! Holds the capabilities that loading needs no longer than that.

use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};

const NEEDED: CapabilitySet = CapabilitySet::BPF.union(CapabilitySet::NET_ADMIN);

/// Makes them effective if they are only permitted, as in the container image. If this fails, so does loading.
pub(crate) fn raise() {
    let _ = capabilities(None).and_then(|held| {
        set_capabilities(None, CapabilitySets { effective: held.effective | (held.permitted & NEEDED), ..held })
    });
}

/// Gives up `CAP_BPF` and `CAP_NET_ADMIN` for good, in this thread and in those that it starts. A loaded fast path
/// needs neither.
pub fn drop_capabilities() {
    // Dropping needs no privilege.
    let _ = capabilities(None).and_then(|CapabilitySets { effective, permitted, inheritable }| {
        let [effective, permitted, inheritable] = [effective, permitted, inheritable].map(|set| set - NEEDED);
        set_capabilities(None, CapabilitySets { effective, permitted, inheritable })
    });
}
