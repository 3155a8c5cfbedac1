//! The result of a request to the leader or of a log entry.

use crate::TableStoreError;
use crate::proposal::DocumentApplyOutcome;
use placement::ClusterChangeOutcome as ClusterOutcome;
use serde::{Deserialize, Serialize};
use side_state::SideOutcome;

/// A successful result. The variant names are part of the wire format, so other releases depend on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(crate) enum RequestOutcome {
    /// The resulting revision, with diff lines where needed.
    Revision(DocumentApplyOutcome),
    Cluster(ClusterOutcome),
    Nothing,
    /// The result of an edit of single rows.
    Edited(Box<crate::EditReply>),
    #[serde(skip)]
    Side(SideOutcome),
}

crate::legacy_json::with_side_variants!(RequestOutcome, SideOutcome, Self::from);

impl From<SideOutcome> for RequestOutcome {
    fn from(outcome: SideOutcome) -> Self {
        if outcome == SideOutcome::Nothing { Self::Nothing } else { Self::Side(outcome) }
    }
}

/// An outcome or an error.
pub(crate) type RequestResult = Result<RequestOutcome, TableStoreError>;

/// The leader's reply to a request: the outcome, and the index of the log entry that the requester must apply before it
/// can observe that outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReplyFromLeader {
    pub(crate) index: u64,
    #[serde(rename = "done")]
    pub(crate) outcome: RequestOutcome,
}

impl RequestOutcome {
    /// The outcome that reports a revision number without its diff.
    pub(crate) const fn revision(revision: u64) -> Self {
        Self::Revision(DocumentApplyOutcome { revision, lines: Vec::new() })
    }

    pub(crate) fn applied(self) -> Result<DocumentApplyOutcome, TableStoreError> {
        if let Self::Revision(applied) = self { Ok(applied) } else { Err(misplaced()) }
    }

    pub(crate) fn edited(self) -> Result<crate::EditReply, TableStoreError> {
        if let Self::Edited(reply) = self { Ok(*reply) } else { Err(misplaced()) }
    }

    pub(crate) fn of_cluster(self) -> Result<ClusterOutcome, TableStoreError> {
        if let Self::Cluster(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_side_command(self) -> Result<SideOutcome, TableStoreError> {
        match self {
            Self::Side(outcome) => Ok(outcome),
            Self::Nothing => Ok(SideOutcome::Nothing),
            Self::Revision(_) | Self::Cluster(_) | Self::Edited(_) => Err(misplaced()),
        }
    }
}

fn misplaced() -> TableStoreError {
    TableStoreError::Fault("unexpected response from the leader".into())
}
