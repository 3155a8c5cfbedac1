//! The service that schedules complete backups and runs a node's backup jobs.

mod restoring;
mod source;
mod substitute;
mod voicemail;

use super::Control;
use crate::BackupJobs;
use crate::storage::backup_plan::BackupPlan;
use crate::storage::policy::RetentionCutoffs;
use api::{BackupAction, NewBackupJob, Problem};
use backups::{Backup, CallArchive, Config, Destination, Manifest, ManifestDay};
use primitives::clock::Wall;
use raft_store::Authorship;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use supervise::ServiceSpec;
use tokio::task::JoinHandle;

/// The interval for checking the queue and the schedule.
const BACKUP_DUE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The shortest time between two scheduled attempts.
const BACKUP_RETRY_INTERVAL: Duration = Duration::from_secs(600);
/// The longest wait for one step in the cluster.
const BACKUP_STEP_TIMEOUT: Duration = Duration::from_secs(3600);

/// How one kind of stored data is backed up and restored.
#[derive(Clone, Copy)]
pub(super) struct BackupHandlers {
    pub(super) back_up: for<'j> fn(&'j BackupWorker, &mut CallArchive<'j>),
    pub(super) restore: fn(&BackupWorker, &Backup<'_>, &ManifestDay, RetentionCutoffs) -> io::Result<()>,
    pub(super) restore_undated: fn(&BackupWorker, &Backup<'_>, u64) -> io::Result<()>,
}

/// Runs a node's backup jobs on its own thread.
pub(super) struct BackupWorker {
    pub(super) control: Arc<Control>,
    parts: Vec<BackupHandlers>,
    jobs: Arc<BackupJobs>,
    runtime: tokio::runtime::Handle,
    /// The interval of the schedule; 0 without one.
    every_ms: u64,
    keep: usize,
    /// When this node's last backup was made; `None` until the destination has been read.
    last_made: Option<Wall>,
    last_attempt: Option<Instant>,
    /// That backup has failed its verification, and the next may reuse the damaged objects.
    is_damaged: bool,
}

/// Fails with the invalid key of `[backup]`, and what is wrong with it.
pub(super) fn service(control: &Arc<Control>, config: Option<&Config>) -> Result<ServiceSpec, (&'static str, String)> {
    let Some(config) = config else { return Ok(substitute::service(control)) };
    let mut worker = BackupWorker::new(control, config, config.destination()?, tokio::runtime::Handle::current());
    let plan = BackupPlan::new(control.parts.cluster.own_node_id(), control.local.name.clone(), config);
    control.local.policy.backups.lock().own = Some(plan);
    *control.backup_jobs.lock() = Some(Arc::clone(&worker.jobs));
    worker.expect_backup_after(supervise::now().wall);
    Ok(ServiceSpec::repeating("backup", move || {
        worker.schedule();
        worker.run_next();
        supervise::until_tick(BACKUP_DUE_CHECK_INTERVAL)
    }))
}

fn failure(problem: impl Into<Problem>) -> io::Error {
    let Problem { error, hint, .. } = problem.into();
    io::Error::other(hint.map_or_else(|| error.clone(), |hint| format!("{error}; {hint}")))
}

fn join<T>(task: JoinHandle<T>) -> io::Result<T> {
    supervise::wait_for(BACKUP_STEP_TIMEOUT, task).ok_or(io::ErrorKind::TimedOut)?.map_err(io::Error::other)
}

impl BackupWorker {
    fn new(control: &Arc<Control>, config: &Config, destination: Destination, runtime: tokio::runtime::Handle) -> Self {
        Self {
            control: Arc::clone(control),
            parts: control.backup_parts.clone(),
            jobs: Arc::new(BackupJobs::new(destination)),
            runtime,
            every_ms: u64::from(config.every_hours) * 3_600_000,
            keep: config.keep as usize,
            last_made: None,
            last_attempt: None,
            is_damaged: false,
        }
    }

    /// Runs a step on the node's runtime, and waits for it.
    fn wait<T: Send + 'static>(&self, step: impl Future<Output = T> + Send + 'static) -> io::Result<T> {
        join(self.runtime.spawn(step))
    }

    fn series(&self) -> String {
        backups::series(&self.control.parts.tables.cluster().id, &self.control.local.name)
    }

    /// An empty cluster's backup would become the newest, and be restored instead of the lost cluster's.
    fn has_tables(&self) -> bool {
        self.control.parts.tables.revision() > 0 && self.control.parts.tables.is_whole()
    }

    /// Sets when the next backup is overdue. It has half an interval to finish.
    fn expect_backup_after(&self, last: Wall) {
        self.control.local.policy.backups.lock().set_deadline(Wall(last.0 + self.every_ms * 3 / 2));
    }

    fn note(&mut self, manifest: &Manifest) {
        self.last_made = Some(manifest.made);
        metrics::gauge!("tandem_backup_timestamp_seconds").set((manifest.made.0 / 1000) as f64);
        let is_whole = manifest.unread_recordings == 0 && !self.is_damaged;
        self.expect_backup_after(if is_whole { manifest.made } else { Wall(0) });
    }

    fn schedule(&mut self) {
        if self.every_ms == 0
            || !self.has_tables()
            || self.last_attempt.is_some_and(|at| at.elapsed() < BACKUP_RETRY_INTERVAL)
        {
            return;
        }
        if self.last_made.is_none() {
            // If the destination is unreadable, the backup reports it.
            let last = Manifest::ids(&self.jobs.destination, Some(&self.series())).unwrap_or_default().pop();
            if let Some(manifest) = last.and_then(|id| Manifest::load(&self.jobs.destination, &id).ok()) {
                self.note(&manifest);
            }
        }
        if self.last_made.is_none_or(|made| made.0.abs_diff(supervise::now().wall.0) >= self.every_ms) {
            let request = NewBackupJob { action: BackupAction::Create, backup: None };
            self.last_attempt = self.jobs.submit(request, Authorship::default()).ok().map(|_| Instant::now());
        }
    }

    fn run_next(&mut self) {
        let Some((request, by)) = self.jobs.start_next() else { return };
        let action = request.action;
        let result = match action {
            BackupAction::Create => self.create(),
            BackupAction::Verify => self.verify(request.backup.as_deref()),
            BackupAction::Restore | BackupAction::RestoreOverTables | BackupAction::RestoreCalls => {
                self.restore(&request, by)
            }
        };
        match &result {
            Ok(manifest) => tracing::info!(?action, backup = manifest.id(), "backup: a job has finished"),
            Err(error) => tracing::warn!(?action, %error, "backup: a job has failed"),
        }
        self.jobs.finish(result.map(|manifest| manifest.summary()).map_err(|error| error.to_string()));
    }

    fn create(&mut self) -> io::Result<Manifest> {
        if !self.has_tables() {
            return Err(io::Error::other("this node has no tables to back up; apply or restore them first"));
        }
        let series = self.series();
        let created = self.check_restores().and_then(|()| backups::create(&self.jobs.destination, &series, &*self));
        if created.is_err() && self.last_made.is_none() {
            self.expect_backup_after(Wall(0));
        }
        let manifest = created?;
        self.note(&manifest);
        if self.is_damaged {
            self.verify(Some(&manifest.id()))?;
        }
        let lost: u64 = manifest.days.iter().map(|day| day.lost_cdrs).sum();
        if lost > 0 {
            self.jobs.warn(format!(
                "the history lacks {lost} CDRs; run `tandem backup restore {} --only-calls`",
                manifest.id()
            ));
        }
        if let Err(error) = backups::prune(&self.jobs.destination, &series, self.keep) {
            self.jobs.warn(format!("failed to delete old backups: {error}"));
        }
        Ok(manifest)
    }

    /// Fails while a restore has brought the tables but not their balances. A backup of that would become the newest.
    fn check_restores(&self) -> io::Result<()> {
        let mut ids = Manifest::ids(&self.jobs.destination, None)?;
        ids.dedup_by_key(|id| id.split('-').next().map(str::to_owned));
        for Manifest { cluster, .. } in ids.iter().filter_map(|id| Manifest::load(&self.jobs.destination, id).ok()) {
            let books = self.control.parts.tables.ledger();
            if books.restored_backup(&cluster).is_some()
                && !books.has_reached(&cluster, ledger::RecoveryStage::Balances)
            {
                return Err(io::Error::other("a restore is unfinished; repeat it first"));
            }
        }
        Ok(())
    }

    fn verify(&mut self, id: Option<&str>) -> io::Result<Manifest> {
        let jobs = Arc::clone(&self.jobs);
        let backup = Backup::open(&jobs.destination, id)?;
        let verified = self.read_all(&backup);
        let manifest = backup.manifest;
        if Manifest::ids(&jobs.destination, Some(&self.series()))?.pop() == Some(manifest.id()) {
            self.is_damaged = verified.is_err();
            self.note(&manifest);
        }
        verified.map(|()| manifest)
    }

    fn read_all(&self, backup: &Backup<'_>) -> io::Result<()> {
        self.control.parts.tables.read_access(&backup.access()?).map_err(io::Error::other)?;
        backup.verify(|day| self.jobs.progress(format!("verifying the calls of {}", day.date())))
    }
}
