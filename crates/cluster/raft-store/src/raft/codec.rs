//! The stored form of log entries.

use super::Entry;
use crate::TableStoreError;
use crate::command::Command;
use bytes::Bytes;
use openraft::EntryPayload;
use proto::legacy::frame;

/// The raw bodies of these Raft log entries, in order.
pub(super) fn bodies(entries: &[Entry]) -> Vec<&[u8]> {
    entries
        .iter()
        .filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(Command::Stage { body, .. }) => Some(&**body),
            EntryPayload::Normal(_) | EntryPayload::Blank | EntryPayload::Membership(_) => None,
        })
        .collect()
}

/// Reattaches decoded bodies to their entries.
pub(super) fn fill(entries: &mut [Entry], mut bodies: Bytes) -> Result<(), String> {
    for entry in entries {
        if let EntryPayload::Normal(Command::Stage { length, body, .. }) = &mut entry.payload {
            let length = *length as usize;
            if bodies.len() < length {
                return Err(format!("a body should have {length} bytes, but has {}", bodies.len()));
            }
            *body = bodies.split_to(length);
        }
    }
    if bodies.is_empty() { Ok(()) } else { Err(format!("{} bytes are left over", bodies.len())) }
}

/// Encodes one entry for the log.
pub(super) fn write_entry(entry: &Entry) -> Result<Bytes, TableStoreError> {
    frame::encode(entry, &bodies(std::slice::from_ref(entry)))
        .map_err(|what| TableStoreError::Fault(format!("failed to encode a log entry: {what}")))
}

/// Decodes an entry encoded by [`write_entry`].
pub(super) fn read_entry(bytes: &[u8]) -> Result<Entry, String> {
    let (mut entry, rest) = frame::decode::<Entry>(Bytes::copy_from_slice(bytes))?;
    fill(std::slice::from_mut(&mut entry), rest)?;
    Ok(entry)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Storage;
    use crate::chunk::ImportChunkAssembler;
    use crate::store::{ColumnFamilyId, KeyValueEngine};
    use schema::Change;
    use std::fs;
    use std::path::Path;

    /// The log that a node of an earlier release left when it was killed.
    fn log_of(release: &str) -> Vec<Command> {
        let dir = tempfile::tempdir().expect("a folder");
        let db = dir.path().join("db");
        fs::create_dir(&db).expect("a folder");
        let left = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/tables/released").join(release).join("db");
        for file in fs::read_dir(left).expect("readable") {
            let file = file.expect("readable");
            fs::copy(file.path(), db.join(file.file_name())).expect("copied");
        }
        let engine = KeyValueEngine::open(&Storage::Disk(dir.path().to_path_buf())).expect("opens");
        let mut commands = Vec::new();
        let mut take = |bytes: &[u8]| {
            if let EntryPayload::Normal(command) = read_entry(bytes).expect("an entry").payload {
                commands.push(command);
            }
        };
        engine
            .scan(ColumnFamilyId::Log, &[], |_, bytes| {
                take(bytes);
                Ok(true)
            })
            .expect("readable");
        commands
    }

    #[test]
    fn logs_of_earlier_releases_are_read() {
        for release in ["protocol-3", "protocol-4"] {
            let commands = log_of(release);
            let changes = commands.iter().filter(|command| matches!(command, Command::Change(_))).count();
            let commits = commands.iter().filter(|command| matches!(command, Command::CommitStaged { .. })).count();
            let staged = commands
                .iter()
                .find_map(|command| if let Command::Stage { body, .. } = command { Some(body) } else { None });
            assert_eq!((changes, commits), (3, 1), "{release}");
            let mut joiner = ImportChunkAssembler::default();
            let piece = joiner.take(staged.expect("a piece")).expect("readable").expect("whole");
            let piece: Change = serde_json::from_slice(&piece).expect("rows");
            assert_eq!(piece.put.len(), 40, "{release}");
        }
    }
}
