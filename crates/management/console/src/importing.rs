//! Runs an import of the file that was uploaded in the field `file`.

use crate::context::Cx;
use api::{Imported, Problem};
use control::logins::random_secret;
use control::{Import, ImportTarget, Upload};
use importer::ImportOptions;
use raft_store::Authorship;

/// The importer yields to calls between chunks of this many bytes.
const IMPORT_CHUNK_BYTES: usize = 64 << 10;

/// Imports the file in the name of `by`. Without that, it only reports what would change.
pub(crate) async fn run(
    cx: &Cx,
    what: ImportTarget,
    profile: ImportOptions,
    replace: bool,
    by: Option<Authorship>,
) -> Result<Imported, Problem> {
    let (file, dry_run, by) = (cx.file("file")?, by.is_none(), by.unwrap_or_else(|| cx.sign("")));
    let running = cx.imports().begin(&random_secret(), &what, &file.name, &by)?;
    let ((chunks, upload), progress) = (Upload::channel(), running.progress());
    progress.received(file.bytes.len());
    let feed = async {
        let starts = (0..file.bytes.len()).step_by(IMPORT_CHUNK_BYTES);
        for chunk in starts
            .map(|start| Some(file.bytes.slice(start..file.bytes.len().min(start + IMPORT_CHUNK_BYTES))))
            .chain([None])
        {
            // The importer stops reading a hopeless file.
            let _ = chunks.send(chunk).await;
        }
    };
    let import = Import {
        what,
        file: file.name.clone(),
        sheet: None,
        profile,
        replace,
        overwrite: cx.value("overwrite").is_some(),
        dry_run,
        expect: None,
        since: None,
        by,
        upload,
        progress,
    };
    let ((), result) = tokio::join!(feed, cx.control().import(import));
    running.end(result.as_ref().err());
    result
}
