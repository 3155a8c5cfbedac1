//! Sampling of calls for export to collectors.

use call::CallId;

/// Whether a call is in the sampled percentage. Its ID is random and the same on every node.
pub(crate) const fn is_chosen(id: CallId, percent: u8) -> bool {
    id.call % 100 < percent as u64
}
