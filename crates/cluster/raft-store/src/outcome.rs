//! The result of a request to the leader or of a log entry.

use crate::Error;
use crate::proposal::ApplyOutcome;
use placement::Outcome as ClusterOutcome;
use serde::{Deserialize, Serialize};

/// A successful result. The variant names are part of the wire format, so other releases depend on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The resulting revision, with diff lines where needed.
    Revision(ApplyOutcome),
    Cluster(ClusterOutcome),
    Nothing,
    /// The result of a ledger change.
    Money(ledger::ChangeOutcome),
    /// The result of an edit of single rows.
    Edited(Box<crate::EditReply>),
    /// The result of a change of the API tokens.
    Tokens(access::tokens::TokenOutcome),
    /// The result of a change of fraud control.
    Fraud(fraud::ChangeOutcome),
    /// The result of a change of the logins.
    Logins(access::logins::LoginOutcome),
    /// The result of a change of the mail queue.
    Mail(mail_queue::Outcome),
    /// The result of a change of the messaging state.
    Messaging(messaging::Outcome),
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

    pub(crate) fn of_ledger(self) -> Result<ledger::ChangeOutcome, Error> {
        if let Self::Money(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_fraud(self) -> Result<fraud::ChangeOutcome, Error> {
        if let Self::Fraud(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_logins(self) -> Result<access::logins::LoginOutcome, Error> {
        if let Self::Logins(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_mail(self) -> Result<mail_queue::Outcome, Error> {
        if let Self::Mail(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_messaging(self) -> Result<messaging::Outcome, Error> {
        if let Self::Messaging(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }

    pub(crate) fn of_tokens(self) -> Result<access::tokens::TokenOutcome, Error> {
        if let Self::Tokens(outcome) = self { Ok(outcome) } else { Err(misplaced()) }
    }
}

fn misplaced() -> Error {
    Error::Fault("unexpected response from the leader".into())
}
