//! Reads the postings of call charges from the stored Raft log.

use super::codec::read_entry;
use crate::TableStoreError;
use crate::command::{ChangeEntry, Command};
use crate::store::{ColumnFamilyId, KeyValueEngine};
use ledger::CdrPosting;
use openraft::EntryPayload;
use side_state::AnySideCommand;

/// The postings among the entries that the log still has.
#[derive(Debug)]
pub(crate) struct LoggedPostings {
    /// The index of the log's first entry.
    pub(crate) first_index: u64,
    /// Each with its index, the oldest first. The ledger may have rejected some.
    pub(crate) postings: Vec<(u64, CdrPosting)>,
}

/// Reads the log up to the index `applied`. Blocks.
pub(crate) fn read_postings(engine: &KeyValueEngine, applied: u64) -> Result<LoggedPostings, TableStoreError> {
    let mut found = LoggedPostings { first_index: u64::MAX, postings: Vec::new() };
    engine.scan(ColumnFamilyId::Log, &[], |_, value| {
        let entry = read_entry(value).map_err(|what| engine.broken(format!("unreadable Raft log entry: {what}")))?;
        let index = entry.log_id.index;
        if index > applied {
            return Ok(false);
        }
        found.first_index = found.first_index.min(index);
        if let EntryPayload::Normal(Command::Change(ChangeEntry { side: Some(command), .. })) = entry.payload
            && let AnySideCommand::Money(change) = command
            && let ledger::Change::Book(posting) = *change
        {
            found.postings.push((index, posting));
        }
        Ok(true)
    })?;
    Ok(found)
}
