//! Saves tables and balances that are about to be replaced by another node's, because no other node may have them.

use crate::TableStoreError;
use crate::backup::{self, LedgerBackup};
use crate::replica::Replica;
use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Saves a backup and, unless secrets are encrypted, a document for `tandem apply`. Returns the backup's path; `None`
/// if there is nothing to save. Blocks.
pub(crate) fn save_tables(replica: &Replica, ledger: LedgerBackup) -> Result<Option<PathBuf>, TableStoreError> {
    let view = replica.publisher.view();
    if !replica.engine.blocks() || view.revision == 0 {
        return Ok(None);
    }
    let path = find_unused_path(replica.engine.dir(), view.revision);
    let keys = replica.engine.keys();
    let cluster = replica.publisher.cluster();
    let now = jiff::Timestamp::from_millisecond(supervise::now().wall.0.cast_signed()).unwrap_or_default();
    let made = format!("{now:.3}");
    write_file(&path, |file| {
        let mut written = Ok(());
        backup::write(&view, (&cluster.id, &made), ledger, Vec::new(), keys, |piece| {
            written = file.write_all(&piece);
            written.is_ok()
        });
        written
    })?;
    if keys.current().is_none() {
        write_file(&path.with_extension("toml"), |file| file.write_all(view.tables().to_toml().as_bytes()))?;
    }
    tracing::warn!(path = %path.display(), "tables: saved this node's tables to a file before replacing them");
    Ok(Some(path))
}

/// An earlier file of the same revision may belong to another history.
fn find_unused_path(tables_dir: &Path, revision: u64) -> PathBuf {
    let mut path = tables_dir.with_extension(format!("{revision}.backup"));
    let mut copy = 1;
    while path.exists() {
        copy += 1;
        path = tables_dir.with_extension(format!("{revision}-{copy}.backup"));
    }
    path
}

fn write_file(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> Result<(), TableStoreError> {
    let opened = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    let written = opened.and_then(|mut file| {
        write(&mut file)?;
        file.sync_all()
    });
    written.map_err(|source| TableStoreError::file(path, source))
}
