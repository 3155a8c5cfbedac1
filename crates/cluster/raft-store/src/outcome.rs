//! The result of a request to the leader or of a log entry.

use crate::Error;
use crate::proposal::ApplyOutcome;
use placement::Outcome as ClusterOutcome;
use serde::{Deserialize, Serialize};
use side_state::SideOutcome;

/// A successful result. The variant names are part of the wire format, so other releases depend on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub(crate) enum Outcome {
    /// The resulting revision, with diff lines where needed.
    Revision(ApplyOutcome),
    Cluster(ClusterOutcome),
    Nothing,
    /// The result of an edit of single rows.
    Edited(Box<crate::EditReply>),
    #[serde(skip)]
    Side(SideOutcome),
}

crate::legacy_json::with_side_variants!(Outcome, SideOutcome, Self::from);

impl From<SideOutcome> for Outcome {
    fn from(outcome: SideOutcome) -> Self {
        if outcome == SideOutcome::Nothing { Self::Nothing } else { Self::Side(outcome) }
    }
}

/// An outcome or an error.
pub(crate) type RequestResult = Result<Outcome, Error>;

/// The leader's reply to a request: the outcome, and the index of the log entry that the requester must apply before it
/// can observe that outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) index: u64,
    #[serde(rename = "done")]
    pub(crate) outcome: Outcome,
}

impl Outcome {
    /// The outcome that reports a revision number without its diff.
    pub(crate) const fn revision(revision: u64) -> Self {
        Self::Revision(ApplyOutcome { revision, lines: Vec::new() })
    }

    pub(crate) fn applied(self) -> Result<ApplyOutcome, Error> {
        if let Self::Revision(applied) = self { Ok(applied) } else { Err(misplaced()) }
    }

    pub(crate) fn edited(self) -> Result<crate::EditReply, Error> {
        if let Self::Edited(reply) = self { Ok(*reply) } else { Err(misplaced()) }
    }

    pub(crate) fn of_cluster(self) -> Result<ClusterOutcome, Error> {
        if let Self::Cluster(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_side_command(self) -> Result<SideOutcome, Error> {
        match self {
            Self::Side(outcome) => Ok(outcome),
            Self::Nothing => Ok(SideOutcome::Nothing),
            Self::Revision(_) | Self::Cluster(_) | Self::Edited(_) => Err(misplaced()),
        }
    }
}

fn misplaced() -> Error {
    Error::Fault("unexpected response from the leader".into())
}
