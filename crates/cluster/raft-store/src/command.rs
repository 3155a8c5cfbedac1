//! Raft log commands, which every node applies identically.

use crate::Revision;
use crate::history::RevisionInfo;
use bytes::Bytes;
use placement::ClusterChange;
use schema::Change;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Serialize};
use side_state::AnySideCommand;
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
/// [`Command::CommitStaged`] were staged earlier. Both are applied the same way ([`RevisionRowsLocation`]).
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
#[derive(Clone, Debug, Default)]
pub(crate) struct ChangeEntry {
    pub(crate) base: Revision,
    pub(crate) revisions: Vec<RevisionEntry>,
    /// An entry that has one changes no tables. It is stored in a field that is named after the command.
    pub(crate) side: Option<AnySideCommand>,
}

impl Serialize for ChangeEntry {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut fields = to.serialize_map(None)?;
        fields.serialize_entry("base", &self.base)?;
        fields.serialize_entry("revisions", &self.revisions)?;
        self.side.iter().try_for_each(|command| command.write_field(&mut fields))?;
        fields.end()
    }
}

impl<'de> Deserialize<'de> for ChangeEntry {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(ChangeEntryVisitor)
    }
}

struct ChangeEntryVisitor;

impl<'de> Visitor<'de> for ChangeEntryVisitor {
    type Value = ChangeEntry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut fields: M) -> Result<ChangeEntry, M::Error> {
        let (mut base, mut revisions, mut side) = (None, None, None);
        while let Some(name) = fields.next_key::<String>()? {
            match name.as_str() {
                "base" => base = fields.next_value()?,
                "revisions" => revisions = fields.next_value()?,
                name => side = side.or(AnySideCommand::read_field(name, &mut fields)?),
            }
        }
        let (base, revisions) =
            base.zip(revisions).ok_or_else(|| M::Error::custom("it lacks `base` or `revisions`"))?;
        Ok(ChangeEntry { base, revisions, side })
    }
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
pub(crate) enum RevisionRowsLocation {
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

    fn rewritten(fields: &str) -> String {
        let head = r#"{"Change":{"base":7,"revisions":[]"#;
        let command: Command = serde_json::from_str(&[head, fields, "}}"].concat()).expect("it is readable");
        let json = serde_json::to_string(&command).expect("written");
        json.strip_prefix(head).and_then(|rest| rest.strip_suffix("}}")).expect("older members read it").to_owned()
    }

    #[test]
    fn side_commands_keep_their_released_fields() {
        for fields in [
            "",
            r#","money":{"Enter":[]}"#,
            r#","tokens":{"Revoke":{"hash":"h","stamp":{"at":5,"by":"b"}}}"#,
            r#","fraud":{"learn":[["a",null]]}"#,
            r#","logins":{"id":3,"entry":{"at":5,"by":"b","address":"a","action":"x"},"login":null}"#,
            r#","voicemail":{"user":"alice","since":3,"operation":{"Delete":["1.2.3.4"]}}"#,
            r#","mail":{"Cancel":3}"#,
            r#","messaging":{"Delete":{"user":"a","id":3}}"#,
            r#","availability":{"spans":[{"subject":"Cluster","condition":"InService","since":1,"until":2}],"expire":1}"#,
            r#","receipts":{"Put":{"key":"k","owner":{"Account":"a"},"attempt":3,"progress":{"RunningUntil":5}}}"#,
        ] {
            assert_eq!(rewritten(fields), fields);
        }
    }

    #[test]
    fn side_command_of_a_later_release_is_ignored() {
        assert_eq!(rewritten(r#","fax":{"Send":[1]},"money":null"#), "");
    }
}
