//! The backup file of one revision: a header, one line per row in the store's format, and a trailer with the row count
//! and SHA-256. An incomplete file is rejected entirely.
//!
//! The ledger is in the header, where versions without a ledger ignore it. Ledger data that does not fit there follows
//! in separate lines.
//!
//! A node with a key encrypts each row that may hold secrets. The file can still be verified without the key.
//!
//! Later versions read earlier files. The format number increases when compatibility breaks.

use crate::store::count;
use crate::{Keyring, Revision, limits};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use primitives::secret::hex;
use routing::View;
use schema::{Row, Tables};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
pub use side_state::LedgerBackup;

/// The newest supported backup format, which has encrypted rows.
const ENCRYPTED_BACKUP_FORMAT: u32 = 3;
/// The backup format with ledger lines after the header. Written only when such lines are needed.
const LEDGER_LINES_BACKUP_FORMAT: u32 = 2;
/// The backup format that has the whole ledger in the header.
const INLINE_LEDGER_BACKUP_FORMAT: u32 = 1;
/// The maximum length of a line in a backup file: a row in Base64 plus its tag.
const MAX_BACKUP_LINE_BYTES: usize = limits::MAX_ROW_BYTES / 3 * 4 + (1 << 20);
/// Output chunk size in bytes.
const BACKUP_CHUNK_BYTES: usize = 256 << 10;
/// The most bytes of account balances in one line of a backup file. The same limit applies to payments, to
/// fees and bundles, and to billing records.
const MAX_BACKUP_LEDGER_PART_BYTES: usize = (limits::MAX_ROW_BYTES + (1 << 20)) / 4;

/// The first line of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The version of the backup format.
    pub tandem_backup: u32,
    /// The cluster that was backed up.
    pub cluster: String,
    /// The revision that was backed up.
    pub revision: Revision,
    /// Creation time, in RFC 3339 format.
    pub made: String,
    /// The ledger at the time of the backup. In the file, this field holds only the first part, and any others follow
    /// in separate lines.
    #[serde(default, skip_serializing_if = "LedgerBackup::is_empty")]
    pub ledger: LedgerBackup,
    /// The erasures of the CDR history, in its own format. They hold no numbers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub erasures: Vec<serde_json::Value>,
}

impl BackupHeader {
    /// Whether the backup's secrets are encrypted.
    #[must_use]
    pub const fn is_encrypted(&self) -> bool {
        self.tandem_backup >= ENCRYPTED_BACKUP_FORMAT
    }
}

/// A line of a backup file with balances and payments that did not fit in the header line.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupLedgerLine {
    ledger: LedgerBackup,
}

/// A line of a backup file with one encrypted row, in Base64.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EncryptedBackupLine {
    encrypted: String,
}

/// The last line of a backup file, with the row count and checksum.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct BackupTrailer {
    rows: u64,
    sha256: String,
}

/// Serialises the tables and the ledger as a backup file, and passes it to `take` in chunks. If `take` returns `false`,
/// writing stops, and the missing last line marks the file as incomplete.
pub fn write(
    view: &View,
    (cluster, made): (&str, &str),
    ledger: LedgerBackup,
    erasures: Vec<serde_json::Value>,
    keys: &Keyring,
    mut take: impl FnMut(Vec<u8>) -> bool,
) {
    let (cluster, made, mut parts) =
        (cluster.to_owned(), made.to_owned(), ledger.parts(MAX_BACKUP_LEDGER_PART_BYTES).into_iter());
    let ledger = parts.next().unwrap_or_default();
    let (is_encrypted, plain_format) = (
        keys.current().is_some(),
        if parts.len() == 0 { INLINE_LEDGER_BACKUP_FORMAT } else { LEDGER_LINES_BACKUP_FORMAT },
    );
    let tandem_backup = if is_encrypted { ENCRYPTED_BACKUP_FORMAT } else { plain_format };
    let row_line = |row: Row| match is_encrypted && row.key().kind().has_secrets() {
        true => line(&EncryptedBackupLine { encrypted: BASE64_STANDARD.encode(keys.encrypt(&[], line(&row))) }),
        false => line(&row),
    };
    let head = BackupHeader { tandem_backup, cluster, revision: view.revision, made, ledger, erasures };
    let (mut sum, mut piece, rows) = (Sha256::new(), Vec::new(), count(view.tables()));
    let more = parts.map(|ledger| line(&BackupLedgerLine { ledger }));
    for next in std::iter::once(line(&head)).chain(more).chain(view.tables().rows().map(row_line)) {
        piece.extend(next);
        if piece.len() >= BACKUP_CHUNK_BYTES {
            sum.update(&piece);
            if !take(std::mem::take(&mut piece)) {
                return;
            }
        }
    }
    sum.update(&piece);
    piece.extend(line(&BackupTrailer { rows, sha256: hex(&sum.finalize()) }));
    take(piece);
}

fn line(what: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(what).expect("rows have no map whose keys are no text");
    line.push(b'\n');
    line
}

/// The contents of a complete backup.
#[derive(Debug)]
pub struct Backup {
    /// The header line.
    pub head: BackupHeader,
    /// The backup's rows, not checked for consistency. A reader without keys leaves out the encrypted ones.
    pub tables: Tables,
    /// The row count.
    pub rows: u64,
}

/// A streaming backup parser. The default one only verifies the checksum of encrypted rows.
#[derive(Default)]
pub struct BackupReader {
    keys: Option<Keyring>,
    /// The encrypted rows that were not decrypted.
    skipped: u64,
    /// The start of an incomplete line.
    rest: Vec<u8>,
    line: u64,
    sum: Sha256,
    head: Option<BackupHeader>,
    tables: Tables,
    rows: u64,
    end: bool,
    fault: Option<String>,
}

impl BackupReader {
    /// A reader that decrypts rows with these keys, and fails if it lacks one.
    #[must_use]
    pub fn with_keys(keys: Keyring) -> Self {
        Self { keys: Some(keys), ..Self::default() }
    }

    /// Feeds the next chunk of the file.
    pub fn feed(&mut self, mut bytes: &[u8]) {
        while let Some(at) = bytes.iter().position(|byte| *byte == b'\n') {
            let (mut whole, rest) = (std::mem::take(&mut self.rest), &bytes[at + 1..]);
            whole.extend_from_slice(&bytes[..=at]);
            bytes = rest;
            self.take(&whole);
            if self.has_failed() {
                return;
            }
        }
        self.rest.extend_from_slice(bytes);
        if self.rest.len() > MAX_BACKUP_LINE_BYTES {
            self.fail("is too long for a line of a backup");
        }
    }

    /// Whether the backup data read so far is already invalid, so that reading the rest is pointless.
    #[must_use]
    pub const fn has_failed(&self) -> bool {
        self.fault.is_some()
    }

    /// Returns the backup after the last chunk.
    ///
    /// # Errors
    /// Returns a description of the defect, starting with the line number.
    pub fn finish(mut self) -> Result<Backup, String> {
        if !self.end && self.fault.is_none() {
            self.line += 1;
            self.fail(if self.head.is_some() {
                "the end is missing: the file is truncated"
            } else {
                "is not a backup"
            });
        } else if !self.rest.is_empty() {
            self.line += 1;
            self.fail("follows the end marker");
        }
        if self.fault.is_none() && count(&self.tables) + self.skipped != self.rows {
            self.fault = Some("a row appears twice, or a route or rate has no plan or deck".to_owned());
        }
        match (self.fault, self.head) {
            (None, Some(head)) => Ok(Backup { head, tables: self.tables, rows: self.rows }),
            (Some(fault), _) => Err(fault),
            (None, None) => Err("line 1: is not a backup".to_owned()),
        }
    }

    fn fail(&mut self, what: &str) {
        let at = self.line;
        self.fault.get_or_insert_with(|| format!("line {at}: {what}"));
    }

    fn take(&mut self, line: &[u8]) {
        self.line += 1;
        if self.end {
            return self.fail("follows the end marker");
        }
        let Some(head) = &mut self.head else { return self.begin(line) };
        if let Ok(row) = serde_json::from_slice::<Row>(line) {
            self.sum.update(line);
            self.tables.put(row);
            self.rows += 1;
            return;
        }
        if let Ok(BackupLedgerLine { ledger }) = serde_json::from_slice(line) {
            self.sum.update(line);
            head.ledger.extend(ledger);
            return;
        }
        if let Ok(EncryptedBackupLine { encrypted }) = serde_json::from_slice(line) {
            self.sum.update(line);
            self.rows += 1;
            return match self.keys.as_ref().map(|keys| decrypted(keys, &encrypted)) {
                Some(Ok(row)) => self.tables.put(row),
                Some(Err(why)) => self.fail(&why),
                None => self.skipped += 1,
            };
        }
        match serde_json::from_slice::<BackupTrailer>(line) {
            Ok(end) => self.close(&end),
            Err(_) => self.fail("is not a row that this version knows: the file is damaged or from a later version"),
        }
    }

    fn begin(&mut self, line: &[u8]) {
        match serde_json::from_slice::<BackupHeader>(line) {
            Ok(head) if head.tandem_backup > ENCRYPTED_BACKUP_FORMAT => {
                let found = head.tandem_backup;
                self.fail(&format!("is of format {found}, and this version reads up to {ENCRYPTED_BACKUP_FORMAT}"));
            }
            Ok(head) => {
                self.sum.update(line);
                self.head = Some(head);
            }
            Err(_) => self.fail("is not a backup"),
        }
    }

    fn close(&mut self, end: &BackupTrailer) {
        let found = hex(&std::mem::take(&mut self.sum).finalize());
        if end.rows != self.rows {
            self.fail(&format!("declares {} rows, but has {}", end.rows, self.rows));
        } else if end.sha256 != found {
            self.fail("checksum mismatch: the file is damaged");
        }
        self.end = true;
    }
}

fn decrypted(keys: &Keyring, text: &str) -> Result<Row, String> {
    let bytes = BASE64_STANDARD.decode(text).unwrap_or_default();
    let plain = keys.decrypt(&[], &bytes).map_err(|error| error.to_string())?.unwrap_or_default();
    serde_json::from_slice(&plain).map_err(|_| "is not an encrypted row that this version knows".to_owned())
}

#[cfg(test)]
mod tests;
