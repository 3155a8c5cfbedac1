//! A node's queue of backup jobs. They run one at a time, and outlast the requests that start them.

use api::{BackupJob, NewBackupJob, Problem};
use backups::{Destination, Manifest};
use parking_lot::Mutex;
use raft_store::Authorship;
use std::collections::VecDeque;

/// The most jobs that are remembered, and the most among them that wait.
const MAX_RETAINED_BACKUP_JOBS: usize = 20;
const MAX_QUEUED_BACKUP_JOBS: usize = 4;

/// The destination of a node's backups, and its jobs.
pub struct BackupJobs {
    pub(crate) destination: Destination,
    jobs: Mutex<VecDeque<(BackupJob, NewBackupJob, Authorship)>>,
}

impl BackupJobs {
    pub(crate) fn new(destination: Destination) -> Self {
        Self { destination, jobs: Mutex::default() }
    }

    /// Lists the destination's backups. It blocks.
    ///
    /// # Errors
    /// The destination cannot be read.
    pub fn backups(&self) -> Result<api::Backups, Problem> {
        let ids = Manifest::ids(&self.destination, None);
        let mut list = api::Backups::default();
        for id in ids.map_err(|error| Problem::new(503, error.to_string()).hint("check [backup] of node.toml"))? {
            match Manifest::load(&self.destination, &id) {
                Ok(manifest) => list.backups.push(manifest.summary()),
                Err(error) => list.warnings.push(error.to_string()),
            }
        }
        list.backups.sort_by(|one, other| one.made.cmp(&other.made));
        Ok(list)
    }

    /// The latest jobs.
    #[must_use]
    pub fn list(&self) -> api::BackupJobs {
        api::BackupJobs { jobs: self.jobs.lock().iter().map(|(job, ..)| job.clone()).collect() }
    }

    /// Queues a job.
    ///
    /// # Errors
    /// Too many are waiting.
    pub fn submit(&self, request: NewBackupJob, by: Authorship) -> Result<BackupJob, Problem> {
        let mut jobs = self.jobs.lock();
        if jobs.iter().filter(|(job, ..)| job.status == "queued").count() >= MAX_QUEUED_BACKUP_JOBS {
            return Err(Problem::new(503, "too many backup jobs are waiting").hint("try again when they have finished"));
        }
        let (id, status, progress) = (rand::random(), "queued".to_owned(), String::new());
        let job =
            BackupJob { id, action: request.action, status, progress, backup: None, warnings: Vec::new(), error: None };
        if jobs.len() == MAX_RETAINED_BACKUP_JOBS {
            jobs.pop_front();
        }
        jobs.push_back((job.clone(), request, by));
        Ok(job)
    }

    /// Marks the next job as running.
    pub(crate) fn start_next(&self) -> Option<(NewBackupJob, Authorship)> {
        // A job is still running only if it has panicked.
        self.finish(Err("internal error; see the node's log".to_owned()));
        let mut jobs = self.jobs.lock();
        let (job, request, by) = jobs.iter_mut().find(|(job, ..)| job.status == "queued")?;
        job.status = "running".to_owned();
        Some((request.clone(), by.clone()))
    }

    pub(crate) fn progress(&self, text: String) {
        self.update(|job| job.progress = text);
    }

    pub(crate) fn warn(&self, text: String) {
        tracing::warn!("backup: {text}");
        self.update(|job| job.warnings.push(text));
    }

    pub(crate) fn finish(&self, result: Result<api::Backup, String>) {
        self.update(|job| {
            job.status = if result.is_ok() { "done" } else { "failed" }.to_owned();
            (job.backup, job.error) = (result.clone().ok(), result.err());
        });
    }

    fn update(&self, change: impl FnOnce(&mut BackupJob)) {
        if let Some((job, ..)) = self.jobs.lock().iter_mut().find(|(job, ..)| job.status == "running") {
            change(job);
        }
    }
}
