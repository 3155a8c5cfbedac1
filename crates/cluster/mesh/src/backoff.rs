//! The delays between attempts to reach another node.

use std::time::Duration;
use supervise::Backoff;

/// Each retry loop adds jitter with a seed of its own.
pub(crate) const RECONNECT: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
