//! Requests and responses for complete backups.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A complete backup.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Backup {
    /// The start of the cluster's ID, the node that made it, and a sequence number.
    pub id: String,
    /// When it was made.
    #[schemars(extend("format" = "date-time"))]
    pub made: String,
    /// The number of its CDRs.
    pub cdrs: u64,
    /// The number of its recordings.
    pub recordings: u64,
    /// The recordings that it lacks in whole or in part, because they could not be read.
    pub unread_recordings: u64,
    /// The bytes that it added to the destination.
    pub added_bytes: u64,
}

/// The backups in a node's destination, including those of other nodes and clusters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Backups {
    /// The backups, the oldest first.
    pub backups: Vec<Backup>,
    /// Why backups are missing from the list.
    pub warnings: Vec<String>,
}

/// What a backup job does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BackupAction {
    /// Makes a backup, and deletes the oldest.
    Create,
    /// Reads a backup and compares all checksums.
    Verify,
    /// Restores everything into an empty cluster, or continues to.
    Restore,
    /// Like `restore`, even if the cluster has tables.
    RestoreOverTables,
    /// Only adds the CDRs and recordings.
    RestoreCalls,
}

/// A request to start a backup job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBackupJob {
    /// What to do. A restore also needs the scope `tokens`.
    pub action: BackupAction,
    /// The ID of the backup to verify or restore; by default the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

/// A job that makes, verifies or restores a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct BackupJob {
    /// Identifies the job until the node restarts.
    pub id: u32,
    /// What it does.
    pub action: BackupAction,
    /// `queued`, `running`, `done` or `failed`.
    pub status: String,
    /// What it is working on, for people.
    pub progress: String,
    /// The backup, once the job is done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// What the operator must know or do.
    pub warnings: Vec<String>,
    /// Why it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A node's latest backup jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupJobs {
    /// The jobs, the oldest first.
    pub jobs: Vec<BackupJob>,
}

/// A request to issue invoices again after a restore.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ResumeInvoices {
    /// The last number that the lost cluster issued in each series, such as `INV-000042`.
    pub last: Vec<String>,
    /// Confirms that no number was issued since the backup in any series that `last` omits.
    pub none_issued: bool,
}

/// How invoices will be numbered.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NextInvoices {
    /// The next number of each series.
    pub next: Vec<String>,
}
