//! The subcommands of `tandem backup`, for complete backups.

use super::progress_bar::grouped;
use super::text_table::{self, Column};
use super::{Client, backup, rows};
use crate::output::{print_line, remark};
use anyhow::{Context as _, bail};
use api::{BackupAction, BackupJob, BackupJobs, NewBackupJob};
use clap::{Args, Subcommand};
use serde_json::json;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

const BACKUP_COLUMNS: [Column; 6] = [
    ("ID", "id"),
    ("MADE", "made"),
    ("CDRS", "cdrs"),
    ("RECORDINGS", "recordings"),
    ("UNREAD", "unread_recordings"),
    ("NEW BYTES", "added_bytes"),
];
const BACKUP_JOB_POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
#[command(subcommand_negates_reqs = true)]
pub(crate) struct BackupArguments {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// Write the tables and balances, including secrets, to this file. It must not exist yet.
    #[arg(required = true)]
    file: Option<PathBuf>,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Make a complete backup in the node's destination, and wait for it.
    Now,
    /// List the backups in the node's destination.
    List,
    /// Read a backup completely, and compare its checksums.
    Verify {
        /// A backup file or directory on this machine, which needs no node. By default, the node's destination.
        path: Option<PathBuf>,
        /// The backup to verify instead of the newest.
        #[arg(long)]
        id: Option<String>,
    },
    /// Restore a complete backup from the node's destination into an empty cluster.
    Restore {
        /// The backup to restore instead of the newest.
        id: Option<String>,
        /// Restore even if the cluster has tables, and replace them.
        #[arg(long, requires = "id")]
        replace_tables: bool,
        /// Only add the CDRs and recordings.
        #[arg(long, conflicts_with = "replace_tables")]
        only_calls: bool,
    },
}

/// Runs the command. The exit code is 1 if the backup lacks recordings.
///
/// # Errors
/// The node is unreachable, the job has failed, or the backup is damaged.
pub(crate) fn run(client: &Client, arguments: BackupArguments) -> anyhow::Result<ExitCode> {
    let command = match (arguments.command, arguments.file) {
        (Some(command), None) => command,
        (None, Some(file)) => return backup::backup(client, &file),
        (Some(_), Some(_)) | (None, None) => bail!("give either a file or a subcommand; see `tandem backup --help`"),
    };
    let (verb, (summary, warnings)) = match command {
        BackupCommand::List => return list(client),
        BackupCommand::Now => ("made", run_job(client, BackupAction::Create, None)?),
        BackupCommand::Verify { path: None, id } => ("verified", run_job(client, BackupAction::Verify, id)?),
        BackupCommand::Verify { path: Some(file), id: None } if !file.is_dir() => {
            return Ok(backup::describe(client, &file, backup::check(&file)?));
        }
        BackupCommand::Verify { path: Some(path), id } => {
            let destination = backups::Destination::Directory(path);
            let backup = backups::Backup::open(&destination, id.as_deref())?;
            backup.verify(|_| ())?;
            ("verified", (backup.manifest.summary(), Vec::new()))
        }
        BackupCommand::Restore { id, only_calls: true, .. } => {
            ("restored", run_job(client, BackupAction::RestoreCalls, id)?)
        }
        BackupCommand::Restore { id, replace_tables: true, .. } => {
            ("restored", run_job(client, BackupAction::RestoreOverTables, id)?)
        }
        BackupCommand::Restore { id, .. } => ("restored", run_job(client, BackupAction::Restore, id)?),
    };
    if client.json {
        print_line(&json!({ "backup": summary, "warnings": warnings }).to_string());
    } else {
        let (cdrs, recordings) = (grouped(summary.cdrs), grouped(summary.recordings));
        print_line(&format!("{verb} {} of {}: {cdrs} CDRs, {recordings} recordings", summary.id, summary.made));
    }
    if summary.unread_recordings > 0 {
        remark(&format!("the backup lacks {} recordings, which could not be read", summary.unread_recordings));
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::SUCCESS)
}

fn list(client: &Client) -> anyhow::Result<ExitCode> {
    let answer = client.get("backups")?;
    if client.json {
        print_line(&answer.to_string());
    } else {
        text_table::print(&BACKUP_COLUMNS, &rows(answer.clone(), "backups")?, "no backups");
        serde_json::from_value::<api::Backups>(answer)?.warnings.iter().for_each(|line| remark(line));
    }
    Ok(ExitCode::SUCCESS)
}

/// Starts a job and waits for it. It continues on the node if the command is interrupted.
fn run_job(
    client: &Client,
    action: BackupAction,
    backup: Option<String>,
) -> anyhow::Result<(api::Backup, Vec<String>)> {
    let mut job: BackupJob =
        serde_json::from_value(client.send("POST", "backups/jobs", &json!(NewBackupJob { action, backup }))?)?;
    loop {
        if let Some(error) = job.error {
            bail!(error);
        }
        if let Some(backup) = job.backup {
            return Ok((backup, job.warnings));
        }
        std::thread::sleep(BACKUP_JOB_POLL_INTERVAL);
        let BackupJobs { jobs } = serde_json::from_value(client.get("backups/jobs")?)?;
        let now =
            jobs.into_iter().find(|it| it.id == job.id).context("the node has restarted; run the command again")?;
        if !client.json {
            now.warnings.iter().skip(job.warnings.len()).for_each(|line| print_line(&format!("warning: {line}")));
            if now.progress != job.progress {
                remark(&now.progress);
            }
        }
        job = now;
    }
}
