//! Snapshots: the whole state as one byte stream, taken consistently while writes continue, and installed in place of
//! another state.
//!
//! A record consists of the column family, the key and value lengths, the key and the value. Node-local data (log,
//! vote, identity) is excluded. Rows and their history repeat each other's text, so the stream is compressed.

use super::spool::SnapshotTempFile;
use super::{APPLIED_KEY, MEMBERS_KEY, Replica};
use crate::TableStoreError;
use crate::raft_types::{EntryId, Members};
use crate::store::{ColumnFamilyId, HEAD_REVISION_KEY, KeyValueBatch};
use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::GzEncoder;
use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::path::Path;

/// The column families that a snapshot includes.
const SNAPSHOT_FAMILIES: [ColumnFamilyId; 5] = [
    ColumnFamilyId::Rows,
    ColumnFamilyId::History,
    ColumnFamilyId::Changes,
    ColumnFamilyId::Cluster,
    ColumnFamilyId::Staged,
];
/// The maximum length of a valid record in a snapshot, in bytes.
const MAX_SNAPSHOT_RECORD_BYTES: u32 = 1 << 30;

/// The first byte of gzip (RFC 1952 §2.3.1), which is no column family's code.
const GZIP_FIRST_BYTE: u8 = 0x1f;
/// The compressor is slow if it gets each record's fields one by one.
const COMPRESSOR_INPUT_BYTES: usize = 256 << 10;

/// The form of a snapshot's byte stream. The recipient recognises it by the first byte.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotEncoding {
    /// For nodes before protocol 23.
    Plain,
    Gzip,
}

/// A completely received snapshot.
#[derive(Debug)]
pub(crate) enum ReceivedSnapshot {
    /// The snapshot is in a file, which is removed once the snapshot is installed.
    File(SnapshotTempFile),
    /// In memory.
    Bytes(Vec<u8>),
}

/// A snapshot to send.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) body: ReceivedSnapshot,
    pub(crate) length: u64,
    pub(crate) crc: u32,
    /// The last Raft log entry that the snapshot includes.
    pub(crate) applied: Option<EntryId>,
    /// The Raft voters and learners at the snapshot's last log entry.
    pub(crate) members: Members,
}

impl Replica {
    /// Takes a snapshot: into a file under `dir`, or in memory. Blocks. Fails with [`TableStoreError::Busy`] while a
    /// large revision is about to be committed.
    pub(crate) fn take_snapshot(
        &self,
        name: &str,
        encoding: SnapshotEncoding,
    ) -> Result<OutgoingSnapshot, TableStoreError> {
        let Some(dir) = self.engine.snapshot_dir() else {
            let mut summed = ChecksumWriter::new(Vec::new());
            let (applied, members) = self.encode(&mut summed, encoding)?;
            let (length, crc) = (summed.length, summed.crc.clone().finalize());
            return Ok(OutgoingSnapshot { body: ReceivedSnapshot::Bytes(summed.to), length, crc, applied, members });
        };
        let path = dir.join(name);
        let refused = |source| TableStoreError::file(&path, source);
        std::fs::create_dir_all(&dir).map_err(refused)?;
        let (spool, file) =
            SnapshotTempFile::create(path.clone(), self.engine.keys().current().is_some()).map_err(refused)?;
        let mut summed = ChecksumWriter::new(BufWriter::new(file));
        let (applied, members) = self.encode(&mut summed, encoding)?;
        summed.to.flush().map_err(refused)?;
        let (length, crc) = (summed.length, summed.crc.clone().finalize());
        Ok(OutgoingSnapshot { body: ReceivedSnapshot::File(spool), length, crc, applied, members })
    }

    fn encode(
        &self,
        to: &mut dyn Write,
        encoding: SnapshotEncoding,
    ) -> Result<(Option<EntryId>, Members), TableStoreError> {
        if encoding == SnapshotEncoding::Plain {
            return self.dump(to);
        }
        let mut compressor =
            BufWriter::with_capacity(COMPRESSOR_INPUT_BYTES, GzEncoder::new(to, Compression::default()));
        let position = self.dump(&mut compressor)?;
        let finished = compressor.into_inner().map_err(std::io::Error::from).and_then(GzEncoder::finish);
        finished.map_err(|source| TableStoreError::file(self.engine.dir(), source))?;
        Ok(position)
    }

    fn dump(&self, to: &mut dyn Write) -> Result<(Option<EntryId>, Members), TableStoreError> {
        let engine = &self.engine;
        let (mut applied, mut members) = (None, Members::default());
        let read = |error: serde_json::Error| engine.broken(format!("unreadable last applied entry: {error}"));
        let mut families = SNAPSHOT_FAMILIES.to_vec();
        families.push(ColumnFamilyId::Meta);
        // Hold the state lock, so that the snapshot never sees part of a multi-batch revision.
        let state = self.state();
        if self.has_uncommitted_rows() {
            return Err(TableStoreError::Busy);
        }
        engine.dump(&families, state, |family, key, value| {
            if family == ColumnFamilyId::Meta && key != HEAD_REVISION_KEY {
                return Ok(());
            }
            if family == ColumnFamilyId::Cluster && key == APPLIED_KEY {
                applied = serde_json::from_slice(value).map_err(read)?;
            }
            if family == ColumnFamilyId::Cluster && key == MEMBERS_KEY {
                members = serde_json::from_slice(value).map_err(read)?;
            }
            record(to, family, key, value).map_err(|source| TableStoreError::file(engine.dir(), source))
        })?;
        Ok((applied, members))
    }

    /// Replaces the state with a snapshot in one batch, so a crash leaves either the old or the new state. Blocks.
    pub(crate) fn install_snapshot(&self, received: ReceivedSnapshot) -> Result<(), TableStoreError> {
        let mut batch = KeyValueBatch::default();
        SNAPSHOT_FAMILIES.into_iter().for_each(|family| batch.delete_all(family));
        match &received {
            ReceivedSnapshot::Bytes(bytes) => self.decode(&mut bytes.as_slice(), &mut batch)?,
            ReceivedSnapshot::File(spool) => {
                let file = spool.open(0).map_err(|source| TableStoreError::file(&spool.path, source))?;
                self.decode(&mut BufReader::with_capacity(1 << 20, file), &mut batch)?;
            }
        }
        self.write_and_reload(batch)?;
        if let ReceivedSnapshot::File(spool) = &received {
            remove(&spool.path);
        }
        Ok(())
    }

    fn decode(&self, from: &mut dyn BufRead, batch: &mut KeyValueBatch) -> Result<(), TableStoreError> {
        let start = from.fill_buf().map_err(|source| TableStoreError::file(self.engine.dir(), source))?;
        if start.first() == Some(&GZIP_FIRST_BYTE) {
            self.read_records(&mut BufReader::new(GzDecoder::new(from)), batch)
        } else {
            self.read_records(from, batch)
        }
    }

    fn read_records(&self, from: &mut dyn Read, batch: &mut KeyValueBatch) -> Result<(), TableStoreError> {
        let broken = |what: String| self.engine.broken(format!("a snapshot: {what}"));
        let mut head = [0; 9];
        loop {
            // The checksum matched, so a truncated record is a bug in the sender.
            match from.read(&mut head[..1]) {
                Ok(0) => return Ok(()),
                Ok(_) => from.read_exact(&mut head[1..]).map_err(|error| broken(error.to_string()))?,
                Err(error) => return Err(broken(error.to_string())),
            }
            let length = |at: usize| u32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]]);
            let family = ColumnFamilyId::of_code(head[0]).ok_or_else(|| broken(format!("family {}", head[0])))?;
            let mut part = |length: u32| {
                let mut bytes = vec![0; length.min(MAX_SNAPSHOT_RECORD_BYTES) as usize];
                from.read_exact(&mut bytes).map(|()| bytes).map_err(|error| broken(error.to_string()))
            };
            let (key, value) = (part(length(1))?, part(length(5))?);
            batch.put(family, key, value);
        }
    }
}

/// Deletes a snapshot file. Leftovers are deleted at the next start.
pub(crate) fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path) {
        tracing::warn!(path = %path.display(), %error, "tables: failed to delete a temporary Raft snapshot file");
    }
}

fn record(to: &mut dyn Write, family: ColumnFamilyId, key: &[u8], value: &[u8]) -> std::io::Result<()> {
    let length = |part: &[u8]| u32::try_from(part.len()).map(u32::to_be_bytes).map_err(std::io::Error::other);
    to.write_all(&[family as u8])?;
    to.write_all(&length(key)?)?;
    to.write_all(&length(value)?)?;
    to.write_all(key)?;
    to.write_all(value)
}

/// A writer that tracks the length and CRC of its output.
struct ChecksumWriter<W> {
    to: W,
    length: u64,
    crc: crc32fast::Hasher,
}

impl<W> ChecksumWriter<W> {
    fn new(to: W) -> Self {
        Self { to, length: 0, crc: crc32fast::Hasher::new() }
    }
}

impl<W: Write> Write for ChecksumWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.length += written as u64;
        self.crc.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.to.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Command, RequestId};
    use crate::history::RevisionInfo;
    use crate::replica::LogPayload;
    use crate::store::KeyValueEngine;
    use crate::{Options, Storage};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    /// The number of rows per revision, enough for several batches.
    const ROWS: u64 = 6_000;
    const CHUNKS: u64 = 3;
    const REVISIONS: u64 = 4;

    /// The entries of an import that sets all rows to this revision's.
    fn import(revision: u64) -> Vec<Command> {
        let import = RequestId { process: 1, number: revision };
        let piece = |piece: u64| {
            let number = |row: u64| 44_700_000_000 + piece * (ROWS / CHUNKS) + row;
            let row =
                |row| format!("{{\"Ported\":{{\"number\":\"+{}\",\"lrn\":\"+{}\"}}}}", number(row), 100 + revision);
            let rows: Vec<String> = (0..ROWS / CHUNKS).map(row).collect();
            let body = format!("{{\"put\":[{}],\"delete\":[]}}", rows.join(",")).into();
            Command::Stage { import, piece: piece as u32, length: 0, body }
        };
        let (who, comment, at) = Default::default();
        let (added, changed, deleted, rollback_to) = (0, 0, 0, None);
        let info = RevisionInfo {
            revision,
            at,
            who,
            token: String::new(),
            comment,
            added,
            changed,
            deleted,
            rollback_to,
            digest: None,
        };
        let id = RequestId { process: 2, number: revision };
        let commit = Command::CommitStaged { id, import, pieces: CHUNKS as u32, base: revision - 1, info };
        (0..CHUNKS).map(piece).chain([commit]).collect()
    }

    #[test]
    fn a_snapshot_never_shows_a_revision_that_is_being_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let options = Options::new(folder.path());
        let engine = Arc::new(KeyValueEngine::open(&Storage::Disk(folder.path().into())).expect("a store"));
        let replica = Replica::open(engine, &options).expect("an empty one");
        let leader = openraft::impls::leader_id_adv::LeaderId { term: 1, node_id: 1 };
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let entries = (1..=REVISIONS).flat_map(import);
                for (index, command) in (1..).zip(entries) {
                    let id = EntryId::new(leader, index);
                    replica.apply(vec![(id, LogPayload::Command(command))]).expect("it is applied");
                }
                done.store(true, Ordering::SeqCst);
            });
            let mut taken = 0;
            while !done.load(Ordering::SeqCst) || taken == 0 {
                let snapshot = replica.take_snapshot("to-2", SnapshotEncoding::Gzip).expect("it is taken");
                let empty = Arc::new(KeyValueEngine::open(&Storage::Memory).expect("memory"));
                let other = Replica::open(empty, &options).expect("an empty one");
                other.install_snapshot(snapshot.body).expect("it is whole");
                let (revision, state) = (other.publisher.view().revision, other.state());
                let lrns = state.tables.ported().iter().map(|row| row.lrn.to_string());
                assert!(
                    lrns.into_iter().all(|lrn| lrn == format!("+{}", 100 + revision)),
                    "rows of revision {revision}"
                );
                taken += 1;
            }
        });
        assert_eq!(replica.publisher.view().revision, REVISIONS);
    }
}
