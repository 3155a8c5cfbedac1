//! What the history needs from the cluster, and which members hold it.

use primitives::clock::Wall;
use proto::{AccessHistoryReply, AccessHistoryRequest};
use std::time::Duration;

/// A member that carries calls.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterMember {
    /// The node ID.
    pub id: u64,
    /// The node's site.
    pub site: String,
    /// Whether the node's release has a CDR history.
    pub has_history: bool,
    /// Whether the failure detector considers the node down.
    pub is_down: bool,
}

/// What the cluster's retention has expired. The default is nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct RetentionCutoffs {
    /// The UTC days before that of this time are deleted.
    pub rows: Wall,
    /// The UTC days before that of this time are masked.
    pub numbers: Wall,
    /// Whether the settings of all members are known. Until then, stored rows stay unchanged.
    pub is_agreed: bool,
}

/// The cluster, as one node sees it.
pub trait ClusterAccess: Send + Sync {
    /// This node's ID.
    fn me(&self) -> u64;

    /// All members except witnesses, including this node, in the order of their IDs.
    fn members(&self) -> Vec<ClusterMember>;

    /// The current time.
    fn now(&self) -> Wall;

    /// What has expired by now. It must not block.
    fn expiry(&self) -> RetentionCutoffs {
        RetentionCutoffs::default()
    }

    /// When an operator has last resolved diverged histories of the tables, which shows that a disk was reverted.
    fn last_resolution(&self) -> Option<Wall> {
        None
    }

    /// Passes a request to [`History::answer`](crate::History::answer) on another node, and waits for the reply.
    ///
    /// # Errors
    /// Returns the reason why there is no reply.
    fn ask(&self, node: u64, request: AccessHistoryRequest, timeout: Duration) -> Result<AccessHistoryReply, String>;

    /// Whether a node needs [`ClusterAccess::ask_legacy`], because it or a node that forwards to it predates protocol
    /// 14.
    fn is_legacy(&self, _node: u64) -> bool {
        false
    }

    /// Like [`ClusterAccess::ask`], for [`History::answer_legacy`](crate::History::answer_legacy).
    ///
    /// # Errors
    /// Returns the reason why there is no reply.
    fn ask_legacy(&self, node: u64, _request: String, _timeout: Duration) -> Result<String, String> {
        Err(format!("node {node} needs an upgrade"))
    }
}

/// How many nodes store each row.
pub(crate) const REPLICATION_FACTOR: usize = 2;

/// Sorts members by their priority for storing rows: the oldest, then the oldest of each further site, then the rest.
/// The first [`REPLICATION_FACTOR`] are the *holders*, which keep the whole history. Failures do not change the order.
pub(crate) fn by_priority(members: Vec<ClusterMember>) -> Vec<ClusterMember> {
    let (mut first, mut rest) = (Vec::<ClusterMember>::new(), Vec::new());
    for member in members {
        if first.iter().any(|earlier| earlier.site == member.site) { &mut rest } else { &mut first }.push(member);
    }
    first.extend(rest);
    first
}
