//! The replicated tables: one Raft group across all nodes, one RocksDB per node, one atomic and durable revision per
//! change, and the published [`View`](routing::View) that calls read.
//!
//! `routing` defines rows, their consistency and how views are built. This crate orders, stores and publishes changes.
//! Readers never wait: [`Handle::view`] is one atomic load, with or without quorum. No per-call data is written here
//! and no socket is opened; messages to other nodes go through a [`Transport`].

mod actor;
pub mod backup;
mod blocking;
mod chunk;
mod client;
mod command;
mod conflicts;
mod delta;
mod edit;
mod envelope;
mod handle;
mod history;
mod identity;
mod import;
mod keyring;
mod leader;
mod leader_op;
mod leadership;
mod legacy_json;
mod limits;
mod lineage;
mod lost_updates;
mod new_log;
mod outcome;
mod pacing;
mod plan;
mod preparation;
mod priority;
mod proposal;
mod publisher;
mod raft;
mod raft_types;
mod rate_block;
mod rebase;
mod replica;
mod resync;
mod saved_tables;
mod shared;
mod stall_detector;
mod store;
mod sweep;
mod tables_digest;
mod transport;

pub use actor::Tables;
pub use chunk::CHUNK_COMPRESSION_MIN_PROTOCOL;
pub use edit::{EditReply, EditRequest, IdempotencyKey};
pub use handle::Handle;
pub use handle::resolution::{BalanceDifference, HistoryDifference, Resolution, ResolutionError, RevisionWithChanges};
pub use history::RevisionInfo;
pub use import::{ImportOptions, ImportProgress};
pub use keyring::Keyring;
pub use kv_store::MemoryStore;
pub use leadership::{DataDirIdentity, LeadershipStatus};
pub use priority::{LowThreadPriorityGuard, give_way, set_has_calls};
pub use proposal::{DocumentApplyOptions, DocumentApplyOutcome, Proposal};
pub use raft::NO_VOTE_AFTER_HEARTBEAT_PERIOD;
pub use rebase::ImportRebaseConditions;
pub use schema::revision::{Authorship, Revision, TableStoreError};
pub use shared::ActorMessage;
pub use side_state::AccessBackup;
pub use tables_digest::TablesDigest;
pub use transport::{MessageClass, ReplyFuture, RpcKind, StandaloneTransport, Transport, UnreachableError};

use placement::{Liveness, Member, PROTOCOL_VERSION};
use std::path::PathBuf;

/// The storage backend.
#[derive(Clone, Debug)]
pub enum Storage {
    /// In RocksDB, in this dedicated directory, which is created if needed.
    Disk(PathBuf),
    /// In memory, with no background thread, and lost when the node stops: for tests.
    Memory,
    /// In memory, but surviving a node restart: for crash simulations.
    MemoryStore(MemoryStore),
}

impl Storage {
    /// Whether operations on this storage may block.
    pub(crate) const fn blocks(&self) -> bool {
        matches!(self, Self::Disk(_))
    }
}

/// Storage and history settings for the tables.
#[derive(Clone, Debug)]
pub struct Options {
    /// The storage backend.
    pub storage: Storage,
    /// Number of revisions retained for history and rollback. At least 1, and the same on every node of a cluster.
    pub revisions_kept: usize,
    /// The capacity of the queue of proposed changes. Further proposals fail with [`TableStoreError::Busy`]. At least
    /// 1.
    pub queue: usize,
    /// Set for a standalone node, which creates a single-node cluster as this member. With `None`, the caller must call
    /// [`Handle::found`], [`Handle::start`] or [`Handle::join_as`].
    pub alone: Option<Member>,
    /// Seed for Raft's election timeouts; `None` for real randomness.
    pub seed: Option<u64>,
    /// The keys for the secrets on disk and in backups.
    pub keys: Keyring,
    /// The most bytes of a revision's rows or history that go into the batch that commits it. More are written ahead of
    /// the commit. The default is below the batch size that triggers a RocksDB flush.
    pub batch_bytes: usize,
}

impl Options {
    /// The options for a standalone node that stores its tables in `dir`, with the default limits: 1,000 revisions and
    /// 64 queued proposals.
    #[must_use]
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { alone: Some(member("node", "here", "")), ..Self::meshed(Storage::Disk(dir.into())) }
    }

    /// The options for a node in a cluster, with the default limits.
    #[must_use]
    pub const fn meshed(storage: Storage) -> Self {
        Self {
            storage,
            revisions_kept: 1000,
            queue: 64,
            alone: None,
            seed: None,
            keys: Keyring::EMPTY,
            batch_bytes: 4 << 20,
        }
    }
}

/// A minimal member record: name, site, and gRPC `host:port`.
#[must_use]
pub fn member(name: &str, site: &str, mesh: &str) -> Member {
    Member {
        id: 0,
        name: name.into(),
        site: site.into(),
        mesh: mesh.into(),
        http: "".into(),
        sip: Vec::new(),
        witness: false,
        incarnation: 0,
        liveness: Liveness::Up,
        protocol: PROTOCOL_VERSION,
    }
}
