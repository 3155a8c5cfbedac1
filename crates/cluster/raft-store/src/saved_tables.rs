//! Saves tables that are about to be replaced by another node's, because they may hold changes that no other has.

use crate::backup;
use crate::replica::Replica;
use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

/// Saves the tables to a file before they are replaced, and logs where. Blocks.
pub(crate) fn save_tables(replica: &Replica) {
    match keep(replica) {
        Ok(Some(path)) => {
            tracing::warn!(path = %path.display(), "tables: saved this node's tables to a file before replacing them")
        }
        Ok(None) => {}
        Err(error) => {
            tracing::warn!(%error, "tables: failed to save this node's tables to a file before replacing them")
        }
    }
}

/// Saves the tables, including secrets, as a document for `tandem apply`. A node that encrypts its secrets saves a
/// backup instead.
fn keep(replica: &Replica) -> std::io::Result<Option<PathBuf>> {
    let view = replica.publisher.view();
    if !replica.engine.blocks() || view.revision == 0 {
        return Ok(None);
    }
    let keys = replica.engine.keys();
    let kind = if keys.current().is_some() { "backup" } else { "toml" };
    let path = replica.engine.dir().with_extension(format!("{}.{kind}", view.revision));
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path)?;
    if keys.current().is_some() {
        let mut written = Ok(());
        backup::write(
            &view,
            (&replica.publisher.cluster().id, "divergence"),
            Default::default(),
            Vec::new(),
            keys,
            |piece| {
                written = file.write_all(&piece);
                written.is_ok()
            },
        );
        written?;
    } else {
        file.write_all(view.tables().to_toml().as_bytes())?;
    }
    file.sync_all()?;
    Ok(Some(path))
}
