//! A history's background work: loading CSV files, copying rows between nodes, and retention.

use super::call_index::COMPLETE_SINCE_KEY;
use super::{History, LocalHistoryNode, PEER_REQUEST_TIMEOUT, unexpected};
use crate::cluster::{ClusterMember, REPLICATION_FACTOR, by_priority};
use crate::database::Database;
use crate::day::day_of;
use crate::error::Result;
use crate::files::CsvFiles;
use crate::wire::{DayCopy, NodeHistoryStatus, PeerReply, Request};
use cdr::Sink as _;
use cdr::{CallIndex, Cdr};
use primitives::clock::Wall;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The pause between two rounds of copying, and between two checks for retention.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a failure.
const MAINTENANCE_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout for a node's status. It is short, because a holder that has just started waits for it.
const PEER_STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// For how long after a start queries wait for the holders' first round, instead of failing.
const QUERY_STARTUP_GRACE: Duration = Duration::from_secs(8);
/// The setting with the last saved `complete_until` of a holder that has caught up; `null` on any other node.
const COMPLETE_UNTIL_KEY: &str = "complete_until";
/// How far [`COMPLETE_UNTIL_KEY`] may lag, so that an idle node seldom writes.
const COMPLETE_UNTIL_SAVE_INTERVAL_MS: u64 = 60_000;
/// Only the day of the revert is affected, which is assumed to be among these.
const DAYS_COPIED_AFTER_RESOLUTION: u64 = 14;

/// Does one round of a background job, and returns the pause until the next.
type MaintenanceJob = Box<dyn FnMut() -> Duration + Send>;

impl History {
    /// The background jobs by name. The caller repeats each on its own thread, after the pause that it returns.
    /// `fed_until` returns the time before which this node's CDR log has been written to the history. That feed's
    /// cursor must exist already.
    #[must_use]
    pub fn jobs(
        &self,
        files: CsvFiles,
        fed_until: impl Fn() -> Option<Wall> + Send + 'static,
    ) -> [(&'static str, MaintenanceJob); 2] {
        self.0.progress.lock().starting_until = Some(Instant::now() + QUERY_STARTUP_GRACE);
        [
            ("history_load", self.job("load CDR files", move |history| history.load(&files))),
            ("history_copy", self.job("copy CDRs between nodes", move |history| history.synchronise(fed_until()))),
        ]
    }

    /// The job that expires, masks and compacts past days, and applies erasures. It is run like the [`Self::jobs`].
    #[must_use]
    pub fn retention_job(&self) -> MaintenanceJob {
        self.job("apply retention", Self::retain)
    }

    /// The only job of a node that has the history switched off, which still serves and sends copies of CDRs.
    #[must_use]
    pub fn erasure_job(&self) -> MaintenanceJob {
        self.0.progress.lock().starting_until = Some(Instant::now() + QUERY_STARTUP_GRACE);
        let node = Arc::clone(&self.0);
        Box::new(move || {
            node.borrow_erasures();
            MAINTENANCE_RETRY_INTERVAL
        })
    }

    fn job(&self, task: &'static str, work: impl Fn(&Self) -> Result<()> + Send + 'static) -> MaintenanceJob {
        let history = self.clone();
        Box::new(move || {
            let Err(error) = work(&history) else { return MAINTENANCE_INTERVAL };
            metrics::counter!("tandem_history_failures_total").increment(1);
            tracing::warn!(%error, "history: failed to {task}; retrying");
            MAINTENANCE_RETRY_INTERVAL
        })
    }

    /// Loads the CSV files, unless that is done, and those that were added since.
    pub(crate) fn load(&self, files: &CsvFiles) -> Result<()> {
        let bulk = std::cell::OnceCell::new();
        let begin = || _ = bulk.get_or_init(kv_store::bulk::enter);
        if !self.0.progress.lock().has_loaded_files {
            // Opening creates the directory, or replaces a damaged one together with its record of loaded files.
            let database = self.0.database()?;
            if !crate::files::has_loaded_files(&self.0.options.folder) {
                database.set(COMPLETE_SINCE_KEY, &None::<Wall>)?;
            }
            files.load(&self.0.options.folder, |rows| {
                begin();
                self.clone().write(rows).map(drop)
            })?;
        }
        let (options, mut additions) = (&self.0.options, std::mem::take(&mut self.0.progress.lock().additions));
        // The times of files are not those of a simulation.
        let is_done = options.memory.is_some()
            || files.load_added(&options.folder, &mut additions, |rows| {
                begin();
                self.add(files, rows)
            })?;
        let mut progress = self.0.progress.lock();
        (progress.has_loaded_files, progress.additions) = (is_done, additions);
        Ok(())
    }

    /// Passes rows of added files on to be merged and charged. Those that may have been charged before are only stored.
    fn add(&self, files: &CsvFiles, rows: &[Cdr]) -> Result<()> {
        self.0.progress.lock().kept_since.ok_or_else(|| crate::error::failed("the history is still starting"))?;
        let (covered, older): (Vec<Cdr>, Vec<Cdr>) = rows.iter().cloned().partition(|row| self.covers(row));
        if !covered.is_empty() {
            (files.merge)(covered)?;
        }
        if !older.is_empty() {
            self.clone().write(&older)?;
            metrics::counter!("tandem_cdr_observations_total", "result" => "too_old").increment(older.len() as u64);
            tracing::warn!(
                rows = older.len(),
                "history: added CDRs are from a time of which the history is incomplete; they are not charged"
            );
        }
        Ok(())
    }

    /// One round of copying: a holder fetches the rows that it lacks, and another node gives up those it has handed
    /// over.
    pub(crate) fn synchronise(&self, fed_until: Option<Wall>) -> Result<()> {
        let (node, database) = (&*self.0, self.0.database().inspect_err(|_| self.0.borrow_erasures())?);
        {
            let mut progress = node.progress.lock();
            progress.borrowed_erasures = None;
            progress.own_delivered = fed_until.filter(|_| progress.has_loaded_files).unwrap_or_default();
        }
        node.update_census(&database)?;
        let holders: Vec<ClusterMember> = node.stores().into_iter().take(REPLICATION_FACTOR).collect();
        let is_holder = holders.iter().any(|holder| holder.id == node.cluster.me());
        let result = if is_holder { node.catch_up(&database, &holders) } else { node.hand_over(&database, &holders) };
        let rows: u64 = database.days().values().map(|state| state.rows).sum();
        metrics::gauge!("tandem_history_rows").set(float(rows));
        metrics::gauge!("tandem_history_bytes").set(float(database.bytes()));
        metrics::gauge!("tandem_history_erasures_pending").set(float(database.pending_erasures() as u64));
        let incomplete_days = node.progress.lock().census.incomplete_days.len();
        metrics::gauge!("tandem_history_gaps").set(float(incomplete_days as u64));
        metrics::gauge!("tandem_history_holder").set(u8::from(node.progress.lock().is_ready));
        result
    }

    /// Deletes and masks the days that are due, compacts past days, and applies erasures.
    pub(crate) fn retain(&self) -> Result<()> {
        let (node, database) = (&*self.0, self.0.database()?);
        let _changing = node.changing_days.lock();
        let today = day_of(node.cluster.now());
        let (first_day, first_unmasked) = (node.first_day(), node.first_unmasked_day());
        database.apply_erasures()?;
        for (day, state) in database.days() {
            if day < first_day {
                database.delete(day, state)?;
            } else if day < first_unmasked && !state.is_masked {
                database.mask(day)?;
            } else if day < today && node.is_settled(day, state.rows) {
                database.close(day, state)?;
            }
        }
        Ok(())
    }
}

#[allow(clippy::cast_precision_loss, reason = "a gauge is a float")]
const fn float(value: u64) -> f64 {
    value as f64
}

impl LocalHistoryNode {
    /// Whether a day has had no new row since the last check, and so is not being loaded or copied.
    fn is_settled(&self, day: u64, rows: u64) -> bool {
        self.progress.lock().rows_seen.insert(day, rows) == Some(rows)
    }

    /// Keeps [`History::redaction`] up to date without a database.
    fn borrow_erasures(&self) {
        let known = Arc::clone(self.progress.lock().borrowed_erasures.get_or_insert_default());
        let is_asked = |member: &ClusterMember| member.has_history && !member.is_down && member.id != self.cluster.me();
        for member in by_priority(self.cluster.members()).into_iter().filter(is_asked) {
            let Ok(PeerReply::Status(status)) = self.ask(member.id, &Request::Status, PEER_STATUS_TIMEOUT) else {
                continue;
            };
            if status.erasures != known.checksum() {
                let Ok(PeerReply::Erasures(theirs)) = self.ask(member.id, &Request::Erasures, PEER_REQUEST_TIMEOUT)
                else {
                    continue;
                };
                self.progress.lock().borrowed_erasures = Some(Arc::new(known.iter().chain(theirs).collect()));
            }
            self.progress.lock().has_compared_erasures = true;
            return;
        }
    }

    /// Gets another node's status and takes over its erasures; `None` if it does not answer or has no history.
    fn meet(&self, database: &Database, member: &ClusterMember) -> Result<Option<NodeHistoryStatus>> {
        let reply = (!member.is_down).then(|| self.ask(member.id, &Request::Status, PEER_STATUS_TIMEOUT));
        let Some(Ok(PeerReply::Status(status))) = reply else { return Ok(None) };
        if status.erasures != database.erasures().checksum()
            && let PeerReply::Erasures(erasures) = self.ask(member.id, &Request::Erasures, PEER_REQUEST_TIMEOUT)?
        {
            database.merge_erasures(&erasures)?;
        }
        let mut progress = self.progress.lock();
        progress.has_compared_erasures = true;
        let complete_until = progress.complete_until;
        progress.census.merge(&status, complete_until);
        Ok(Some(status))
    }

    fn catch_up(&self, database: &Database, holders: &[ClusterMember]) -> Result<()> {
        let (me, mut members) = (self.cluster.me(), self.cluster.members());
        // Rows delivered before the previous round are in some node's database by now, so this round gets them.
        let mut complete_until = {
            let progress = self.progress.lock();
            let delivered = |id| if id == me { Some(&progress.own_delivered) } else { progress.delivered.get(&id) };
            let delivering = members.iter().filter(|member| !progress.switched_off.contains(&member.id));
            delivering.map(|member| delivered(member.id).copied().unwrap_or_default()).min().unwrap_or_default()
        };
        // Likewise, only the rows that were counted before this round are certain to be in it.
        let expected = {
            let census = &self.progress.lock().census;
            (census.expected.clone(), census.tallies.clone())
        };
        let (mut fetched, mut kept_since) = (BTreeSet::new(), None);
        members.retain(|member| member.id != me && member.has_history);
        let (mut has_met_all, mut has_met_holders, mut of_others) = (true, true, Wall::default());
        for member in &members {
            let Some(status) = self.meet(database, member)? else {
                let is_missing = !self.progress.lock().switched_off.contains(&member.id);
                has_met_all &= !is_missing;
                has_met_holders &= !(is_missing && holders.contains(member));
                continue;
            };
            self.rewind_after_resolution(database, member.id, &status.days)?;
            let first_day = self.first_day();
            for day in status.days.iter().rev().filter(|it| it.day >= first_day) {
                self.copy(database, member.id, *day)?;
                fetched.insert(day.copy);
            }
            self.progress.lock().delivered.insert(member.id, status.delivered_until);
            of_others = of_others.max(status.complete_until);
            kept_since = kept_since.max(Some(status.kept_since).filter(|since| since.0 > 0));
        }
        let saved: Option<Wall> = database.setting(COMPLETE_UNTIL_KEY)?.flatten();
        // A new holder cannot know what it lacks while the other holder is away.
        if saved.is_none() && !has_met_holders {
            return Ok(());
        }
        self.find_losses(database, expected, has_met_all.then_some(fetched))?;
        self.note_kept_since(database, kept_since)?;
        if !has_met_all {
            complete_until = Wall::default();
        }
        let known = self.progress.lock().complete_until;
        let complete_until = complete_until.max(of_others).max(known).max(saved.unwrap_or_default());
        if saved.is_none_or(|saved| saved.0 + COMPLETE_UNTIL_SAVE_INTERVAL_MS < complete_until.0) {
            database.set(COMPLETE_UNTIL_KEY, &complete_until)?;
        }
        let mut progress = self.progress.lock();
        (progress.is_ready, progress.complete_until) = (true, complete_until);
        Ok(())
    }

    /// Makes [`Self::copy`] read a node's recent days again, once per resolution. A reverted node that has worked alone
    /// has stored new rows at positions that were copied before.
    fn rewind_after_resolution(&self, database: &Database, node: u64, days: &[DayCopy]) -> Result<()> {
        let Some(resolved) = self.cluster.last_resolution() else { return Ok(()) };
        let key = format!("rewound_for_{node}");
        if database.setting(&key)? == Some(resolved) {
            return Ok(());
        }
        for theirs in days.iter().filter(|theirs| theirs.day + DAYS_COPIED_AFTER_RESOLUTION > day_of(resolved)) {
            database.set_copied(theirs.day, theirs.copy, 0)?;
        }
        database.set(&key, &resolved)
    }

    /// Copies the rows of another node's day that have not been copied yet.
    fn copy(&self, database: &Database, node: u64, theirs: DayCopy) -> Result<()> {
        // A node has fewer rows than were copied from it if its disk was restored from an image.
        let mut copied = Some(database.copied(theirs.day, theirs.copy)?).filter(|it| *it <= theirs.rows).unwrap_or(0);
        while copied < theirs.rows {
            let reply = self.ask(node, &Request::Read(DayCopy { rows: copied, ..theirs }), PEER_REQUEST_TIMEOUT)?;
            let PeerReply::Rows(rows, next) = reply else { return Err(unexpected()) };
            if next <= copied {
                return Err(unexpected());
            }
            self.append(database, &rows.decode()?)?;
            database.set_copied(theirs.day, theirs.copy, next)?;
            copied = next;
        }
        Ok(())
    }

    /// Deletes the days that this node stored in place of a holder, or as a former holder, once both holders have them.
    fn hand_over(&self, database: &Database, holders: &[ClusterMember]) -> Result<()> {
        {
            let mut progress = self.progress.lock();
            (progress.is_ready, progress.complete_until) = (false, Wall::default());
        }
        if database.setting::<Option<Wall>>(COMPLETE_UNTIL_KEY)?.flatten().is_some() {
            database.set(COMPLETE_UNTIL_KEY, &None::<Wall>)?;
            database.set(COMPLETE_SINCE_KEY, &None::<Wall>)?;
        }
        // A node that was switched off may have been switched on, and so have become a holder.
        let switched_off = self.progress.lock().switched_off.clone();
        for member in self.cluster.members().iter().filter(|it| holders.contains(it) || switched_off.contains(&it.id)) {
            if let Some(status) = self.meet(database, member)?.filter(|it| it.complete_until > Wall::default()) {
                let mut progress = self.progress.lock();
                // A holder of an older release cannot tell what has been charged.
                progress.kept_since =
                    Some(if status.kept_since.0 > 0 { status.kept_since } else { self.cluster.now() });
                progress.census.follow(status);
            }
        }
        let days = database.days();
        let copies = days.iter().map(|(day, state)| DayCopy { day: *day, copy: state.copy, rows: state.rows });
        let request = Request::HasCopied(copies.collect());
        let has_copied = |it: &ClusterMember| {
            !it.is_down && matches!(self.ask(it.id, &request, PEER_REQUEST_TIMEOUT), Ok(PeerReply::HasCopied(true)))
        };
        if !days.is_empty()
            && holders.len() == REPLICATION_FACTOR
            && holders.iter().all(has_copied)
            && let Some(_changing) = self.changing_days.try_lock()
        {
            days.into_iter().try_for_each(|(day, state)| database.delete(day, state))?;
        }
        Ok(())
    }
}
