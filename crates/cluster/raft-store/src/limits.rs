//! Size limits, checked before anything is written: every log entry must be replicable to every node, and blocks later
//! commits until it is.

use crate::{Authorship, TableStoreError};
use schema::{Document, Row, RowKey};
pub(crate) use side_state::size::{MAX_ENTRY_BYTES, length};

/// The maximum stored size of a row in bytes, which is enough for 1.7 million prefixes.
pub(crate) const MAX_ROW_BYTES: usize = 32 << 20;
/// A row's size is measured only if its lists have more values than this. Each value is under a kilobyte, so a row with
/// fewer cannot be too large.
const ROW_SIZE_CHECK_THRESHOLD: usize = MAX_ROW_BYTES >> 10;
/// The maximum length of a change's author, in bytes. `MAX_REVISION_COMMENT_BYTES` limits its comment.
const MAX_REVISION_AUTHOR_BYTES: usize = 256;
const MAX_REVISION_COMMENT_BYTES: usize = 16 << 10;

/// Rejects oversized rows, with their file and line in the document.
pub(crate) fn check_rows<'r>(
    rows: impl IntoIterator<Item = &'r Row>,
    document: Option<&Document>,
) -> Result<(), TableStoreError> {
    let mut long = rows.into_iter().filter(|row| values(row) > ROW_SIZE_CHECK_THRESHOLD);
    long.try_for_each(|row| check_row(row, MAX_ROW_BYTES, document))
}

fn check_row(row: &Row, limit: usize, document: Option<&Document>) -> Result<(), TableStoreError> {
    let bytes = length(row);
    if bytes <= limit {
        return Ok(());
    }
    let what = format!("it has {} MB, but the limit for a row is {}", bytes >> 20, limit >> 20);
    let hint = "write it as several rows".to_owned();
    Err(TableStoreError::Refused(vec![schema::Error::of_row(row.key(), what, hint, document)]))
}

/// Rejects an overlong author or comment, since both are stored in every node's history and log.
pub(crate) fn check_signature(by: &Authorship) -> Result<(), TableStoreError> {
    for (field, text, limit) in
        [("who", &by.who, MAX_REVISION_AUTHOR_BYTES), ("comment", &by.comment, MAX_REVISION_COMMENT_BYTES)]
    {
        if text.len() > limit {
            return Err(TableStoreError::Signature { field: field.to_owned(), bytes: text.len(), limit });
        }
    }
    Ok(())
}

/// The error for a row so long that it would have to be split over several log entries, which members of an older
/// release cannot read.
pub(crate) fn too_long_for_older(key: RowKey, bytes: usize) -> TableStoreError {
    let what = format!("it is {} MB when encoded, which nodes of an older release cannot accept", bytes >> 20);
    let hint = "upgrade all nodes first, or write it as several rows".to_owned();
    TableStoreError::Refused(vec![schema::Error::Row { key, what, hint }])
}

/// The total number of values in a row's lists.
#[allow(clippy::wildcard_enum_match_arm, reason = "other rows have no lists, or declare a limit for each")]
fn values(row: &Row) -> usize {
    match row {
        Row::Screen(row) => {
            let trunks: usize = row.emergency.iter().map(|entry| 1 + entry.trunks.len()).sum();
            row.block_called.len() + row.block_caller.len() + trunks
        }
        Row::Trunk(row) => {
            let ingress = row.ingress.as_ref().map_or(0, |to| to.from.len() + to.allow.len() + to.deny.len());
            let egress = row.egress.as_ref().map_or(0, |to| to.gateways.len() + to.reroute.len());
            row.codecs.len() + ingress + egress
        }
        Row::Route(row) => row.trunks.len(),
        Row::Stream(row) => row.parameters.len(),
        Row::Group(row) => row.members.len(),
        Row::Queue(row) => row.agents.len() + row.paused.len(),
        Row::Menu(row) => row.options.len(),
        Row::Webhook(row) => row.events.len(),
        Row::Zone(row) | Row::State(row) => row.prefixes.len(),
        Row::Schedule(row) => row.changes.len(),
        Row::Lookup(row) => {
            row.prefixes.len() + row.trunks.len() + row.accounts.len() + row.routes.len() + row.headers.len()
        }
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Prefix;
    use schema::Screen;

    fn blocking(callers: u64) -> Row {
        let prefix = |at: u64| -> Prefix { (44_700_000_000_000 + at).to_string().parse().expect("digits") };
        Row::Screen(
            Screen { name: "spam".into(), block_caller: (0..callers).map(prefix).collect(), ..Screen::default() }
                .into(),
        )
    }

    #[test]
    fn row_size_is_limited() {
        // Each prefix takes 17 bytes.
        const LIMIT_BYTES: usize = 1 << 20;
        assert!(check_row(&blocking(60_000), LIMIT_BYTES, None).is_ok());
        let error = check_row(&blocking(70_000), LIMIT_BYTES, None).expect_err("too long").to_string();
        assert!(
            error.starts_with("screen spam: it has 1 MB") && error.ends_with("write it as several rows"),
            "{error}"
        );
        let few = blocking(10);
        assert!(values(&few) <= ROW_SIZE_CHECK_THRESHOLD && check_rows([&few], None).is_ok());
    }

    #[test]
    fn an_invalid_comment_is_refused_with_a_hint() {
        let by = |who: usize, comment: usize| Authorship {
            who: "w".repeat(who),
            token: String::new(),
            comment: "c".repeat(comment),
        };
        assert!(check_signature(&by(MAX_REVISION_AUTHOR_BYTES, MAX_REVISION_COMMENT_BYTES)).is_ok());
        let refused = |by| check_signature(&by).expect_err("too long").to_string();
        assert_eq!(refused(by(0, 5 << 20)), "`comment` has 5242880 bytes, but the limit is 16384; shorten it");
        assert!(refused(by(MAX_REVISION_AUTHOR_BYTES + 1, 0)).starts_with("`who`"));
    }
}
