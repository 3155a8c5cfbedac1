//! Requests that only the Raft leader can execute. Their serde form is what nodes before protocol 16 read.

use crate::Authorship;
use crate::Revision;
use crate::TableStoreError;
use crate::command::RequestId;
use crate::limits;
use bytes::Bytes;
use placement::{ClusterChange, NodeId};
use schema::resource::Audience;
use schema::{Change, Document, RowKey};
use serde::{Deserialize, Serialize};
use side_state::{AnySideCommand, SideCommand as _};
use std::collections::BTreeSet;

/// A request to the leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(crate) enum LeaderOp {
    Propose {
        change: Change,
        by: Authorship,
        expect: Option<Revision>,
        /// Relaxes `expect`. A leader on an older release ignores it, and rejects the request after any change.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rebase: Option<crate::ImportRebaseConditions>,
    },
    Apply {
        document: Document,
        prune: bool,
        by: Authorship,
        expect: Option<Revision>,
    },
    Rollback {
        to: Revision,
        by: Authorship,
        /// The revision that the tables must be at for the request to proceed. A leader on an older release ignores it.
        #[serde(default)]
        expect: Option<Revision>,
    },
    /// Edits of single rows. Supported since inter-node protocol 9.
    Edit(crate::EditRequest),
    Cluster(ClusterChange),
    #[serde(skip)]
    Side(AnySideCommand),
    /// A chunk of an import. Its body follows the header.
    Stage {
        import: RequestId,
        piece: u32,
        #[serde(skip)]
        body: Bytes,
    },
    Commit {
        import: RequestId,
        pieces: u32,
        replace: Vec<RowKey>,
        by: Authorship,
        expect: Option<Revision>,
        /// As in `Propose`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rebase: Option<crate::ImportRebaseConditions>,
    },
    Discard {
        import: RequestId,
    },
    ReadIndex,
    AddLearner {
        node: NodeId,
        address: String,
    },
    SetVoters(BTreeSet<NodeId>),
    RemoveLearner(NodeId),
}

crate::legacy_json::with_side_variants!(LeaderOp, AnySideCommand, Self::Side);

impl LeaderOp {
    /// Whether the request changes table rows, and must therefore go through the leader's queue of proposed changes.
    pub(crate) const fn is_revision(&self) -> bool {
        matches!(
            self,
            Self::Edit(_) | Self::Propose { .. } | Self::Apply { .. } | Self::Rollback { .. } | Self::Commit { .. }
        )
    }

    /// Whether it changes rows, payments or invoices. Calls, failover and authentication need none of these.
    pub(crate) fn is_operator_change(&self) -> bool {
        use ledger::Change::{Book, Enter, Warned};
        if let Self::Side(AnySideCommand::Money(change)) = self {
            return !matches!(**change, Enter(_) | Book(_) | Warned { .. });
        }
        self.is_revision() || matches!(self, Self::Stage { .. })
    }

    /// Whether the request must be the first in a batch of proposed changes. Such a request reads stored data, which
    /// does not yet reflect earlier requests of the same batch.
    pub(crate) const fn stands_alone(&self) -> bool {
        matches!(self, Self::Rollback { .. } | Self::Commit { .. } | Self::Propose { rebase: Some(_), .. })
    }

    /// Whether earlier chunks of the same import are already staged.
    pub(crate) const fn continues_import(&self) -> bool {
        matches!(self, Self::Stage { piece: 1.., .. } | Self::Commit { pieces: 2.., .. })
    }

    /// The account of the customer that makes the request; `None` for the provider.
    pub(crate) fn customer(&self) -> Option<&str> {
        let Self::Edit(request) = self else { return None };
        let Audience::Customer(account) = &request.edits.audience else { return None };
        Some(account)
    }

    /// Rejects a request that no Raft leader should accept, even a leader that runs an older release.
    pub(crate) fn check(&self) -> Result<(), TableStoreError> {
        match self {
            Self::Propose { by, .. } | Self::Apply { by, .. } | Self::Rollback { by, .. } | Self::Commit { by, .. } => {
                limits::check_signature(by)
            }
            Self::Cluster(_) | Self::Stage { .. } | Self::Discard { .. } | Self::ReadIndex => Ok(()),
            Self::Edit(request) => limits::check_signature(&request.by),
            Self::Side(command) => command.check_size(),
            Self::AddLearner { .. } | Self::SetVoters(_) | Self::RemoveLearner(_) => Ok(()),
        }
    }

    /// The bytes that follow the request's header in its wire format.
    pub(crate) fn body(&self) -> &[u8] {
        if let Self::Stage { body, .. } = self { body } else { &[] }
    }

    pub(crate) fn set_body(&mut self, bytes: Bytes) {
        if let Self::Stage { body, .. } = self {
            *body = bytes;
        }
    }
}
