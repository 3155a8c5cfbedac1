//! The delays between attempts to reach another node.

use primitives::backoff::Backoff;
use std::time::Duration;

/// Each retry loop adds jitter with a seed of its own. The ceiling is well below the wait before fencing, so that a
/// healthy node renews its lease in time when the quorum returns.
pub(crate) const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(500));
