//! Restores a complete backup. Calls resume with the tables, and the archive follows. Every step can be repeated.

use super::{BackupWorker, failure, join};
use crate::live::recovery;
use crate::{ControlPlane as _, Import, ImportTarget, Upload};
use api::{BackupAction, NewBackupJob};
use backups::{Backup, Manifest, ManifestDay};
use cdr::Sink as _;
use ledger::{Change, RecoveryStage, RecoveryStep};
use raft_store::{AccessBackup, Authorship};
use std::io::{self, BufRead as _};
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for all nodes to report the restored retention.
const RESTORED_RETENTION_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

impl BackupWorker {
    pub(super) fn restore(&self, request: &NewBackupJob, by: Authorship) -> io::Result<Manifest> {
        let tables = &self.control.parts.tables;
        let is_empty = tables.revision() == 0;
        if request.backup.is_none() && !is_empty {
            return Err(io::Error::other("this cluster has tables, so name a backup from `tandem backup list`"));
        }
        let backup = Backup::open(&self.jobs.destination, request.backup.as_deref())?;
        let Manifest { cluster, made, .. } = &backup.manifest;
        let has_begun = tables.ledger().restored_backup(cluster) == Some(*made);
        let needs_tables = match request.action {
            BackupAction::Restore if has_begun => !tables.ledger().has_reached(cluster, RecoveryStage::Access),
            BackupAction::Restore if !is_empty => {
                return Err(io::Error::other("this cluster has tables; add --replace-tables or --only-calls"));
            }
            BackupAction::Restore | BackupAction::RestoreOverTables => true,
            BackupAction::RestoreCalls | BackupAction::Create | BackupAction::Verify => false,
        };
        // Damaged tables and a missing key show before anything has changed.
        io::copy(&mut backup.tables(), &mut io::sink())?;
        let access =
            needs_tables.then(|| tables.read_access(&backup.access()?).map_err(io::Error::other)).transpose()?;
        self.restore_parts(&backup, access, by).map_err(|error| {
            io::Error::other(format!("{error}; to continue, restore {} again", backup.manifest.id()))
        })?;
        Ok(backup.manifest)
    }

    fn restore_parts(&self, backup: &Backup<'_>, access: Option<AccessBackup>, by: Authorship) -> io::Result<()> {
        let (manifest, history) = (&backup.manifest, &self.control.local.history);
        if history.is_on() {
            let head = serde_json::from_str(&backup.tables().lines().next().transpose()?.unwrap_or_default())?;
            recovery::restore_erasures(history, &head).map_err(io::Error::other)?;
        } else {
            self.jobs.warn("this node has no CDR history, so no CDRs are restored".to_owned());
        }
        let (tables, comment) = (&self.control.parts.tables, revision_comment(&manifest.id()));
        let mut revision = tables.history().iter().rfind(|it| it.comment == comment).map_or(0, |it| it.revision);
        if let Some(access) = access {
            // The balances are compared with these days. A failure shows again below, and must not delay calls.
            for day in manifest
                .days
                .iter()
                .filter(|day| day.end().0 + recovery::LEDGER_RESTORE_CDR_LOOKBACK_MS > manifest.made.0)
            {
                let _ = self.restore_cdrs(backup, day);
            }
            self.restore_tables(backup, by.clone())?;
            revision = tables.revision();
            self.restore_access(manifest, access, by)?;
        }
        let policy = Arc::clone(&self.control.local.policy);
        let cutoffs = self.wait(async move {
            let deadline = tokio::time::Instant::now() + RESTORED_RETENTION_SYNC_TIMEOUT;
            while !policy.is_current() && tokio::time::Instant::now() < deadline {
                tokio::time::sleep(RESTORED_RETENTION_SYNC_TIMEOUT / 100).await;
            }
            policy.cutoffs()
        })?;
        let expired = |cutoff| manifest.days.iter().filter(move |day| day.end() <= cutoff);
        let cdrs: u64 = expired(cutoffs.history.rows).map(|day| day.cdrs).sum();
        let recordings: u64 = expired(cutoffs.recordings).map(|day| day.recordings).sum();
        if cdrs + recordings > 0 {
            self.jobs.warn(format!(
                "{cdrs} CDRs and {recordings} recordings are older than this cluster's retention, and are left out"
            ));
        }
        // One damaged day must not cost the others.
        let parts = self.parts.iter().flat_map(|part| manifest.days.iter().rev().map(move |day| (part.restore, day)));
        let undated = self.parts.iter().filter_map(|part| (part.restore_undated)(self, backup, revision).err());
        let errors: Vec<_> =
            undated.chain(parts.filter_map(|(restore, day)| restore(self, backup, day, cutoffs).err())).collect();
        errors.first().map_or(Ok(()), |first| {
            Err(io::Error::other(format!("{} parts are not restored; the first: {first}", errors.len())))
        })
    }

    fn restore_tables(&self, backup: &Backup<'_>, by: Authorship) -> io::Result<()> {
        self.jobs.progress("restoring tables and balances".to_owned());
        let ((sender, upload), id) = (Upload::channel(), backup.manifest.id());
        let import = Import {
            what: ImportTarget::Backup,
            by: Authorship { comment: revision_comment(&id), ..by },
            file: id,
            sheet: None,
            profile: importer::ImportOptions::default(),
            replace: true,
            dry_run: false,
            expect: None,
            since: None,
            overwrite: true,
            upload,
            progress: Arc::default(),
        };
        let (control, mut file) = (Arc::clone(&self.control), backup.tables());
        let task = self.runtime.spawn(async move { control.import(import).await });
        loop {
            let piece = bytes::Bytes::copy_from_slice(file.fill_buf()?);
            let length = piece.len();
            file.consume(length);
            if sender.blocking_send((length > 0).then_some(piece)).is_err() || length == 0 {
                break;
            }
        }
        join(task)?.map_err(failure)?.warnings.into_iter().for_each(|warning| self.jobs.warn(warning));
        Ok(())
    }

    /// Restores credentials and texts only once, and only those of a lost cluster, so that none returns after its
    /// revocation or delivery.
    fn restore_access(&self, manifest: &Manifest, access: AccessBackup, by: Authorship) -> io::Result<()> {
        let (tables, cluster) = (self.control.parts.tables.clone(), manifest.cluster.clone());
        let is_of_lost_cluster = tables.ledger().restored_backup(&cluster).is_some();
        if !is_of_lost_cluster || tables.ledger().has_reached(&cluster, RecoveryStage::Access) {
            return Ok(());
        }
        self.jobs.progress("restoring logins, tokens and texts; calls are being served".to_owned());
        let (at, action) = (supervise::now().wall, "Restored the".to_owned());
        let entry = access::logins::AuditEntry { at, by: by.token, address: String::new(), action };
        let skipped = self.wait(async move {
            let skipped = tables.restore_access(access, entry).await?;
            tables
                .submit(Change::Recover(RecoveryStep::Reach { cluster, stage: RecoveryStage::Access }))
                .await
                .map(|_| skipped)
        })?;
        skipped.map_err(failure)?.into_iter().for_each(|warning| self.jobs.warn(warning));
        Ok(())
    }

    pub(in crate::live) fn restore_cdrs(&self, backup: &Backup<'_>, day: &ManifestDay) -> io::Result<()> {
        let mut history = self.control.local.history.clone();
        if !history.is_on() {
            return Ok(());
        }
        self.jobs.progress(format!("restoring the CDRs of {}", day.date()));
        backup.cdrs(day, |rows| history.write(rows).map(drop).map_err(io::Error::other))
    }

    pub(in crate::live) fn restore_recordings(&self, backup: &Backup<'_>, day: &ManifestDay) -> io::Result<()> {
        self.jobs.progress(format!("restoring the recordings of {}", day.date()));
        let store = self.control.parts.calls.recording_storage().ok_or(io::ErrorKind::NotFound)?;
        backup.recordings(day, |objects| {
            let put = |object| {
                let store = Arc::clone(store);
                self.runtime.spawn(async move { store.put(object).await })
            };
            for task in Vec::from_iter(objects.into_iter().map(put)) {
                if !join(task)? {
                    return Err(io::Error::other("a recording cannot be stored; see the node's log"));
                }
            }
            Ok(())
        })
    }
}

fn revision_comment(id: &str) -> String {
    format!("backup {id}")
}
