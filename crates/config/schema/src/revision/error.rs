//! Errors from opening the tables or making a proposal.

use super::Revision;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// All errors of the table store. A failed proposal has changed nothing.
///
/// The leader sends errors to other nodes, whose releases know only the non-skipped variants, by their serialised
/// names. `for_wire` converts the others first.
#[derive(Clone, Debug, thiserror::Error, Serialize, Deserialize)]
pub enum TableStoreError {
    /// Another process has the directory open.
    #[error("{dir} is in use by another process; stop that node first")]
    #[serde(skip)]
    Locked {
        /// The directory of the tables.
        dir: PathBuf,
    },
    /// The directory contains files that the table store did not write.
    #[error("{dir} contains `{found}`, which is not part of a table store; use an empty directory or the correct one")]
    #[serde(skip)]
    Foreign {
        /// The directory of the tables.
        dir: PathBuf,
        /// The name of the first unexpected file in the directory.
        found: String,
    },
    /// A newer version of Tandem wrote the directory.
    #[error("{dir} is written in format {found}, and this version reads up to {known}; run the newer version")]
    #[serde(skip)]
    Newer {
        /// The directory of the tables.
        dir: PathBuf,
        /// The storage format version found in the directory.
        found: u32,
        /// The newest format that this version supports.
        known: u32,
    },
    /// The stored data is corrupt. No repair is attempted.
    #[error(
        "the tables in {dir} are damaged: {what}; if other nodes have them, start with an empty directory, otherwise restore a backup"
    )]
    #[serde(skip)]
    Broken {
        /// The directory of the tables.
        dir: PathBuf,
        /// A description of the damage.
        what: String,
    },
    /// RocksDB cannot use the directory, though its data may be intact: for example, a full disk or missing
    /// permissions.
    #[error("the tables in {dir} cannot be opened: {what}")]
    #[serde(skip)]
    Database {
        /// The directory of the tables.
        dir: PathBuf,
        /// The RocksDB error.
        what: String,
    },
    /// A file system error.
    #[error("{path}: {source}")]
    #[serde(skip)]
    File {
        /// The path to be opened or created.
        path: PathBuf,
        /// The I/O error.
        source: Arc<std::io::Error>,
    },
    /// The change would make the tables invalid. Lists every error, with file and line if known.
    #[error("{}", lines(.0))]
    Refused(Vec<crate::Error>),
    /// An edit of single rows was rejected, or its idempotency key was already used for a different request. Supported
    /// since inter-node protocol 9.
    #[error("{}", .0.iter().map(|refusal| refusal.what.as_str()).collect::<Vec<_>>().join("\n"))]
    Edit(Vec<crate::resource::EditError>),
    /// The tables have changed since the revision that the proposal expected.
    #[error("the tables are at revision {found}, not {expected} as the change expects; review the diff again")]
    Moved {
        /// The revision that the proposal was made for.
        expected: Revision,
        /// The current revision.
        found: Revision,
    },
    /// The document was exported from older tables and would revert later changes. One line per row.
    #[error("these files would undo changes made since they were exported:\n{}", .0.join("\n"))]
    #[serde(skip)]
    Overtaken(Vec<String>),
    /// This revision cannot be undone alone; only a full rollback is possible.
    #[error("revision {revision} cannot be undone on its own: {why}")]
    #[serde(skip)]
    Entangled {
        /// The revision to undo.
        revision: Revision,
        /// The conflict, possibly in several lines.
        why: String,
    },
    /// The revision does not exist, or is too old to roll back to.
    #[error("there is no revision {asked}; those from {oldest} to {newest} are kept")]
    NoRevision {
        /// The requested revision.
        asked: Revision,
        /// The oldest revision available for rollback.
        oldest: Revision,
        /// The current revision.
        newest: Revision,
    },
    /// This node's queue of proposed changes is full.
    #[error("too many configuration changes are waiting on this node; try again")]
    Busy,
    /// A disk write failed. The change may still appear once the disk recovers.
    #[error("failed to write the change to disk: {0}; check `tandem history` before you retry")]
    Write(String),
    /// No quorum: the leader is gone and no other was elected in time. The text describes the last attempt to reach a
    /// leader.
    #[error(
        "the change cannot be made now: no quorum of the cluster answers ({0}). Calls continue with the current tables; retry when a majority of the voters is connected"
    )]
    #[serde(rename = "NotLeader")]
    NoQuorum(String),
    /// The leader is still working on the request and could not finish within the reply timeout.
    #[error("the leader did not confirm the change; check whether it was applied before you retry")]
    Pending,
    /// The directory belongs to no cluster yet.
    #[error("this node belongs to no cluster yet; create or join one first")]
    #[serde(skip)]
    NotFounded,
    /// The directory belongs to another node or cluster.
    #[error(
        "the data directory belongs to {found}, not to {asked}; give the node its own directory, or an empty one to join with"
    )]
    #[serde(skip)]
    Identity {
        /// The node and cluster that the directory belongs to.
        found: String,
        /// The node that tried to use the directory.
        asked: String,
    },
    /// A message from another node is malformed or of an unknown version.
    #[error("failed to decode a message from node {from}: {what}; run compatible versions")]
    #[serde(skip)]
    Message {
        /// The sender.
        from: u64,
        /// The decoding error.
        what: String,
    },
    /// A change's author or comment exceeds the history's limit.
    #[error("`{field}` has {bytes} bytes, but the limit is {limit}; shorten it")]
    #[serde(skip)]
    Signature {
        /// The field that is too long: `who` or `comment`.
        field: String,
        /// The field's length in bytes.
        bytes: usize,
        /// The maximum length.
        limit: usize,
    },
    /// A change of the voters or learners that cannot be made.
    #[error("failed to change the Raft voters: {0}")]
    Membership(String),
    /// The change is rejected because some members run an older release, which would ignore it and never apply it.
    #[error("{0}")]
    #[serde(skip)]
    Older(String),
    /// This node's tables have diverged from the cluster's, so it resynchronises them.
    #[error("this node's tables have diverged from the cluster's: {0}")]
    #[serde(skip)]
    #[serde(rename = "Astray")]
    Diverged(String),
    /// This node's tables lag behind the cluster's.
    #[error(
        "this node's tables are behind the cluster's; the node cannot handle this request until they have caught up"
    )]
    #[serde(skip)]
    Behind,
    /// The service that stores and replicates the tables is not running.
    #[error("the table store on this node is not running")]
    #[serde(skip)]
    Stopped,
    /// A proposal violated an internal invariant. Nothing has changed.
    #[error("an internal error aborted the change: {0}")]
    Fault(String),
}

impl TableStoreError {
    /// An I/O error at `path`.
    pub fn file(path: &Path, source: std::io::Error) -> Self {
        Self::File { path: path.to_path_buf(), source: Arc::new(source) }
    }

    /// Converts the error into a variant that the Raft leader can send to the requesting node. If the error means that
    /// this node cannot act as leader, the requesting node retries with the next leader.
    pub fn for_wire(self) -> Self {
        match self {
            Self::Edit(_) | Self::Refused(_) | Self::Moved { .. } | Self::NoRevision { .. } | Self::Membership(_) => {
                self
            }
            Self::Busy | Self::Pending | Self::NoQuorum(_) | Self::Write(_) | Self::Fault(_) => self,
            Self::Stopped | Self::NotFounded | Self::Diverged(_) | Self::Behind => Self::NoQuorum(self.to_string()),
            Self::Database { .. } | Self::File { .. } | Self::Broken { .. } => Self::Write(self.to_string()),
            Self::Locked { .. } | Self::Foreign { .. } | Self::Newer { .. } => Self::Fault(self.to_string()),
            Self::Identity { .. } | Self::Message { .. } => Self::Fault(self.to_string()),
            Self::Signature { .. } | Self::Overtaken(_) | Self::Entangled { .. } | Self::Older(_) => {
                Self::Fault(self.to_string())
            }
        }
    }
}

fn lines(errors: &[crate::Error]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_errors_are_encoded_for_every_release() {
        let written = |error: TableStoreError| serde_json::to_string(&error.for_wire()).expect("it can be told");
        assert_eq!(written(TableStoreError::NoQuorum("no leader".into())), r#"{"NotLeader":"no leader"}"#);
        assert_eq!(written(TableStoreError::Behind), format!(r#"{{"NotLeader":"{}"}}"#, TableStoreError::Behind));
        assert_eq!(written(TableStoreError::Pending), r#""Pending""#);
        assert_eq!(written(TableStoreError::Busy), r#""Busy""#);
        assert_eq!(written(TableStoreError::Refused(Vec::new())), r#"{"Refused":[]}"#);
        assert_eq!(written(TableStoreError::Moved { expected: 1, found: 2 }), r#"{"Moved":{"expected":1,"found":2}}"#);
        let gone = TableStoreError::NoRevision { asked: 1, oldest: 2, newest: 3 };
        assert_eq!(written(gone), r#"{"NoRevision":{"asked":1,"oldest":2,"newest":3}}"#);
        assert_eq!(written(TableStoreError::Membership("no".into())), r#"{"Membership":"no"}"#);
        assert_eq!(written(TableStoreError::Write("full".into())), r#"{"Write":"full"}"#);
        assert_eq!(written(TableStoreError::Overtaken(Vec::new())).split(':').next(), Some(r#"{"Fault""#));
        let read: TableStoreError = serde_json::from_str(r#"{"NotLeader":"gone"}"#).expect("it reads");
        assert!(matches!(read, TableStoreError::NoQuorum(why) if why == "gone"));
    }
}
