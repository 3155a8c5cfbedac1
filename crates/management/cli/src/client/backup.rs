//! `tandem backup` and `tandem restore`: save all tables to one file, and restore them as one revision.

use super::imports::{new_id, send, summary_lines};
use super::progress_bar::grouped;
use super::{Client, confirm, escape, who};
use crate::client::ClientArgs;
use crate::output::print_line;
use anyhow::{Context as _, bail};
use clap::Args;
use raft_store::backup::{Backup, BackupReader};
use serde_json::json;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The content type of a backup.
const BACKUP_CONTENT_TYPE: &str = "application/x-tandem-backup";
/// Read buffer size in bytes.
const BACKUP_READ_BUFFER_BYTES: usize = 256 << 10;

/// `tandem restore`
#[derive(Args)]
pub(crate) struct RestoreArguments {
    /// A file written by `tandem backup`.
    file: PathBuf,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask before deleting rows.
    #[arg(short, long)]
    yes: bool,
    /// Fail unless the tables are at this revision.
    #[arg(long, value_name = "REVISION")]
    expect: Option<u64>,
    /// Comment stored with the revision.
    #[arg(short = 'm', long, default_value = "", value_name = "TEXT")]
    comment: String,
    /// How to reach the node.
    #[command(flatten)]
    reach: ClientArgs,
}

/// Downloads a backup to a temporary name, verifies it, and then renames it.
///
/// # Errors
/// Fails if the file exists or cannot be written, the node is unreachable or rejects the request, or the download is
/// incomplete.
pub(crate) fn backup(client: &Client, file: &Path) -> anyhow::Result<ExitCode> {
    if file.exists() {
        bail!("{}: already exists; choose another file name", file.display());
    }
    let mut begun = file.as_os_str().to_owned();
    begun.push(".part");
    let begun = PathBuf::from(begun);
    let made = fetch(client, &begun).and_then(|backup| {
        fs::rename(&begun, file).with_context(|| format!("{}: failed to rename the temporary file", file.display()))?;
        Ok(backup)
    });
    Ok(describe(client, file, made.inspect_err(|_| drop(fs::remove_file(&begun)))?))
}

/// Prints what a file contains.
pub(super) fn describe(client: &Client, file: &Path, Backup { head, rows, .. }: Backup) -> ExitCode {
    if client.json {
        let (revision, encrypted) = (head.revision, head.is_encrypted());
        let made = json!({ "file": file, "rows": rows, "revision": revision, "cluster": head.cluster, "encrypted": encrypted });
        print_line(&made.to_string());
    } else {
        let (rows, secrets) = (grouped(rows), if head.is_encrypted() { "encrypted" } else { "included" });
        print_line(&format!("{}: {rows} rows of revision {}, secrets {secrets}", file.display(), head.revision));
    }
    ExitCode::SUCCESS
}

fn fetch(client: &Client, path: &Path) -> anyhow::Result<Backup> {
    let unwritable = || format!("{}: cannot be written", path.display());
    let mut from = client.download("backup")?;
    // The file contains secrets and must never be readable by others.
    let mut to = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(path);
    let to = to.as_mut().map_err(|error| anyhow::anyhow!("{}: {error}", unwritable()))?;
    let (mut reader, mut piece) = (BackupReader::default(), vec![0; BACKUP_READ_BUFFER_BYTES]);
    loop {
        let count = from.read(&mut piece).context("the download was incomplete; try again")?;
        if count == 0 {
            break;
        }
        reader.feed(&piece[..count]);
        to.write_all(&piece[..count]).with_context(unwritable)?;
    }
    to.sync_all().with_context(unwritable)?;
    reader.finish().map_err(|why| anyhow::anyhow!("the downloaded backup is incomplete: {why}; try again"))
}

/// Uploads a backup, and prints the diff and the revision.
///
/// # Errors
/// Fails if the file is unreadable or damaged, or the node rejects it. Nothing has changed then.
pub(crate) fn restore(arguments: &RestoreArguments) -> anyhow::Result<ExitCode> {
    let RestoreArguments { file, dry_run, yes, expect, comment, reach } = arguments;
    if file.is_dir() {
        bail!(
            "{}: is a directory; for a complete backup, name it in [backup] and run `tandem backup restore`",
            file.display()
        );
    }
    check(file)?;
    let client = reach.client()?;
    let (name, who, comment) = (escape(&file.display().to_string()), escape(&who()), escape(comment));
    let restore = |dry_run: bool, expect: Option<u64>| {
        let (id, expect) = (new_id(), expect.map_or_else(String::new, |expect| format!("&expect={expect}")));
        let path = format!("restore?dry_run={dry_run}&file={name}&who={who}&comment={comment}&id={id}{expect}");
        send(&client, &path, BACKUP_CONTENT_TYPE, file, &id)
    };
    let mut expect = *expect;
    if !dry_run && confirm::is_asked(&client, *yes) {
        let would = restore(true, expect)?;
        if would.removed > 0 {
            confirm::ask(&[format!("{} rows that the backup does not have", grouped(would.removed))])?;
            expect = expect.or(Some(would.revision));
        }
    }
    let answer = restore(*dry_run, expect)?;
    if client.json {
        print_line(&serde_json::to_string(&answer)?);
    } else {
        answer.changes.iter().chain(&summary_lines(&answer)).for_each(|line| print_line(line));
    }
    Ok(ExitCode::SUCCESS)
}

/// `tandem invoices resume`
pub(super) fn resume_invoices(client: &Client, request: &api::ResumeInvoices) -> anyhow::Result<ExitCode> {
    let answer = client.send("POST", "restore/invoices", &json!(request))?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        let api::NextInvoices { next } = serde_json::from_value(answer)?;
        print_line("invoices can be issued again");
        next.iter().for_each(|number| print_line(&format!("the next is {number}")));
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads and verifies a file.
pub(super) fn check(file: &Path) -> anyhow::Result<Backup> {
    let unreadable = || format!("{}: cannot be read", file.display());
    let mut from = File::open(file).with_context(unreadable)?;
    let (mut reader, mut piece) = (BackupReader::default(), vec![0; BACKUP_READ_BUFFER_BYTES]);
    while !reader.has_failed() {
        let count = from.read(&mut piece).with_context(unreadable)?;
        if count == 0 {
            break;
        }
        reader.feed(&piece[..count]);
    }
    match reader.finish() {
        Ok(backup) => Ok(backup),
        Err(why) => bail!("{}: {why}; use another backup, nothing has changed", file.display()),
    }
}
