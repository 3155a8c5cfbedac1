//! The Raft timeouts that determine when nodes stand for election and when they may vote.

use std::time::Duration;

/// Election timeout range in ms. No node votes until the upper bound has passed since it last heard from the leader. A
/// candidate additionally waits a time within the range.
pub(super) const ELECTION_TIMEOUT_RANGE_MS: (u64, u64) = (300, 700);
/// No node votes for another leader for this long after the leader sent a message that a quorum acknowledged.
pub const NO_VOTE_AFTER_HEARTBEAT_PERIOD: Duration = Duration::from_millis(ELECTION_TIMEOUT_RANGE_MS.1);
