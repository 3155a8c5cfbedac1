//! Raft log commands, which every node applies identically.

use crate::Revision;
use crate::history::RevisionInfo;
use bytes::Bytes;
use placement::ClusterChange;
use schema::Change;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Identifies a request, so that a retry never executes it twice.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct RequestId {
    /// Random ID of the requesting process, chosen at startup.
    pub(crate) process: u64,
    /// The request's sequence number within the requesting process.
    pub(crate) number: u64,
}

impl RequestId {
    /// The bit of `number` that is set if the request ID was derived from a client's
    /// [`IdempotencyKey`](crate::IdempotencyKey). `process` is then a hash of the key, and the rest of `number` a hash
    /// of the request.
    pub(crate) const IDEMPOTENCY_BIT: u64 = 1 << 63;

    pub(crate) const fn is_keyed(self) -> bool {
        self.number & Self::IDEMPOTENCY_BIT != 0
    }

    /// Whether both request IDs come from the same idempotency key, even if their requests differ.
    pub(crate) const fn shares_key(self, other: Self) -> bool {
        self.is_keyed() && other.is_keyed() && self.process == other.process
    }
}

/// One log entry. It must be readable by members of every release, and by any node that has it in its log.
///
/// Rows come in chunks, and an entry commits them: [`Command::Change`] contains one chunk per revision, while those of
/// [`Command::CommitStaged`] were staged earlier. Both are applied the same way ([`RowLocation`]).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// A change of the tables, or of the state that is stored next to them.
    Change(ChangeEntry),
    /// A change of the cluster state.
    Cluster { id: RequestId, change: ClusterChange },
    /// Stores one chunk of the rows of a large change, which a later entry commits. The rows follow the entry as a
    /// separate body; see [`crate::chunk`].
    Stage {
        import: RequestId,
        piece: u32,
        /// The length of the chunk's body, which follows the log entry.
        length: u32,
        #[serde(skip)]
        body: Bytes,
    },
    /// Commits all chunks staged under `import` as one revision.
    CommitStaged { id: RequestId, import: RequestId, pieces: u32, base: Revision, info: RevisionInfo },
    /// Discards the chunks staged under `import` without committing them.
    Discard { import: RequestId },
}

/// Consecutive revisions of the tables, which the leader computed on top of revision `base`, or one other change.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ChangeEntry {
    pub(crate) base: Revision,
    pub(crate) revisions: Vec<RevisionEntry>,
    /// A change of account balances. An entry that has one changes no tables. Releases without balances ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) money: Option<Box<ledger::Change>>,
    /// A change of the API tokens, in an entry of its own. Releases without tokens ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tokens: Option<Box<access::tokens::TokenChange>>,
    /// A change of fraud control, in an entry of its own. Releases without fraud control ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fraud: Option<Box<fraud::Change>>,
    /// A change of the logins or the audit log, in an entry of its own. Releases without a console ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) logins: Option<Box<access::logins::LoginChange>>,
    /// A change of the mail queue, in an entry of its own. Releases without mail ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) mail: Option<Box<mail_queue::Change>>,
    /// A change of a mailbox, in an entry of its own. No mailbox exists while a member would ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) voicemail: Option<Box<mailboxes::Change>>,
    /// A change of the messaging state, in an entry of its own. Releases without it ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) messaging: Option<Box<messaging::Change>>,
    /// A change of the receipts of API requests, in an entry of its own. Releases without receipts ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) receipts: Option<Box<access::receipts::ReceiptChange>>,
    /// Outages and time in service, in an entry of their own. Releases that do not record them ignore it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) availability: Option<Box<availability::Change>>,
}

/// One revision of a [`Command::Change`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct RevisionEntry {
    pub(crate) id: RequestId,
    /// The revision's history entry. Its time, author and comment come from the leader, so that all nodes have the same
    /// history.
    pub(crate) info: RevisionInfo,
    pub(crate) change: Change,
}

/// Where the rows of a committed revision are stored.
#[derive(Debug)]
pub(crate) enum RowLocation {
    /// The rows are in the log entry itself, as one chunk.
    Here(Change),
    /// The rows are in `pieces` chunks that earlier log entries staged under `import`.
    Staged { import: RequestId, pieces: u32 },
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Change(entry) if entry.revisions.is_empty() => write!(f, "a change next to the tables"),
            Self::Change(ChangeEntry { base, revisions, .. }) => write!(f, "{} revisions on {base}", revisions.len()),
            Self::Cluster { .. } => write!(f, "a change of the cluster"),
            Self::Stage { piece, body, .. } => write!(f, "chunk {piece} of a revision, {} bytes", body.len()),
            Self::CommitStaged { pieces, base, .. } => write!(f, "a revision of {pieces} chunks based on {base}"),
            Self::Discard { .. } => write!(f, "a discard of staged chunks"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fields of an entry that members before protocol 6 read.
    #[derive(Deserialize)]
    enum LegacyCommand {
        Change { base: Revision, revisions: Vec<RevisionEntry> },
    }

    #[test]
    fn ledger_change_is_a_no_op_for_older_members() {
        let money = Some(Box::new(ledger::Change::Enter(Vec::new())));
        let written = serde_json::to_string(&Command::Change(ChangeEntry {
            base: 7,
            revisions: Vec::new(),
            money,
            ..ChangeEntry::default()
        }))
        .expect("written");
        let LegacyCommand::Change { base, revisions } = serde_json::from_str(&written).expect("they read it");
        assert!(base == 7 && revisions.is_empty());
        let usual = Command::Change(ChangeEntry { base: 7, revisions: Vec::new(), ..ChangeEntry::default() });
        assert_eq!(serde_json::to_string(&usual).expect("written"), r#"{"Change":{"base":7,"revisions":[]}}"#);
    }
}
