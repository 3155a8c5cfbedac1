//! The storage settings in effect, from the tables and every node's node.toml. Where they differ, data is kept.

mod backups;

use self::backups::{BACKUP_PLAN_FILE, BackupState};
use crate::clock::ClusterClock;
use crate::storage::backup_plan::BackupPlan;
use api::StorageWarning;
use parking_lot::Mutex;
use placement::NodeId;
use primitives::clock::{DAY_MS, Wall};
use recordings::S3Config;
use schema::Tables;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use switch::Components;

/// The retention periods by their columns, in the order of all arrays here, and their defaults in days.
const RETENTION_PERIODS: [(&str, u32); 3] = [("cdr_keep_days", 400), ("cdr_mask_days", 0), ("recording_keep_days", 90)];
/// The values of [`StorageWarning::check`].
pub(crate) const STORAGE_CHECKS: [&str; 6] = ["clock", "retention", "sinks", "recordings", "backup", "state_files"];
/// The state files in `data_dir`, and whether data could expire too early without each.
const STATE_FILES: [(&str, bool); 5] =
    [("clock", true), ("retention", true), ("availability", false), ("inventories", false), (BACKUP_PLAN_FILE, false)];

/// The keys of node.toml that concern the whole cluster's data.
#[derive(Clone, Debug, Default)]
pub struct NodeStorageSettings {
    /// `[records] keep_days`.
    pub cdr_keep_days: Option<u32>,
    /// `[records] mask_days`.
    pub cdr_mask_days: Option<u32>,
    /// `[recording] keep_days`.
    pub recording_keep_days: Option<u32>,
    /// The names of `[[records.sink]]`.
    pub sinks: Vec<String>,
    /// `[recording.s3]`.
    pub bucket: Option<S3Config>,
}

/// A node's settings as it reports them; see `settings.proto`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct ReportedStorageSettings {
    revision: u64,
    has_history: bool,
    cdr_keep_days: u32,
    cdr_mask_days: u32,
    recording_keep_days: u32,
    sinks: Vec<String>,
    bucket: Option<String>,
    is_backup_overdue: Option<bool>,
    backup_plan: Option<BackupPlan>,
    #[serde(default)]
    can_continue_backups: bool,
    #[serde(default)]
    listeners: Vec<String>,
    #[serde(default)]
    clear_keys: bool,
}

proto::convert!(ReportedStorageSettings, GetSettingsReply);

impl ReportedStorageSettings {
    /// The periods that the node has a say in.
    fn days(&self) -> [Option<u32>; 3] {
        let of_history = |days| self.has_history.then_some(days);
        [of_history(self.cdr_keep_days), of_history(self.cdr_mask_days), Some(self.recording_keep_days)]
    }
}

/// The times before which data has expired; 0 if none has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RetentionCutoffs {
    pub(crate) history: cdr_store::RetentionCutoffs,
    pub(crate) recordings: Wall,
}

/// One node's view of the cluster's time and settings.
pub(crate) struct StoragePolicy {
    pub(crate) clock: ClusterClock,
    pub(crate) configured: NodeStorageSettings,
    pub(crate) backups: Mutex<BackupState>,
    parts: Arc<Components>,
    has_history: bool,
    data_dir: PathBuf,
    /// The periods that the tables last had, so that a rollback or a loss of the tables shortens none.
    remembered: Mutex<[Option<u32>; 3]>,
    /// The result of [`damaged_files`].
    damaged: Mutex<Vec<(PathBuf, bool)>>,
    /// The last report of each other node.
    reports: Mutex<BTreeMap<NodeId, ReportedStorageSettings>>,
}

/// The longest of some periods, among which 0 is for ever.
fn longest(days: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    days.into_iter().flatten().max_by_key(|days| (*days == 0, *days))
}

/// The damaged [`STATE_FILES`] that no operator has deleted yet. It blocks.
fn damaged_files(data_dir: &Path) -> Vec<(PathBuf, bool)> {
    let all = STATE_FILES.map(|(name, guards_expiry)| (state_file::damaged_path(&data_dir.join(name)), guards_expiry));
    all.into_iter().filter(|(path, _)| path.exists()).collect()
}

fn periods_of(tables: &Tables) -> [Option<u32>; 3] {
    let row = tables.storages().values().next();
    row.map_or([None; 3], |row| [row.cdr_keep_days, row.cdr_mask_days, row.recording_keep_days])
}

fn bucket_of(tables: &Tables) -> Option<S3Config> {
    let row = tables.storages().values().next()?;
    Some(S3Config {
        url: row.s3_url.as_deref()?.to_owned(),
        region: row.s3_region.as_deref().unwrap_or(S3Config::DEFAULT_REGION).to_owned(),
        access_key: Some(row.s3_access_key.as_deref()?.to_owned()),
        secret_key: Some(row.s3_secret_key.as_deref()?.to_owned()),
        session_token: row.s3_session_token.as_deref().map(str::to_owned),
        credentials_file: None,
        ca: None,
    })
}

impl StoragePolicy {
    pub(crate) fn new(
        parts: Arc<Components>,
        data_dir: &Path,
        configured: NodeStorageSettings,
        has_history: bool,
    ) -> Self {
        let clock = ClusterClock::new(Arc::clone(&parts), data_dir);
        let remembered = Mutex::new(state_file::load(&data_dir.join("retention")).unwrap_or_default());
        let (backups, reports) = (Mutex::new(BackupState::load(data_dir)), Mutex::default());
        let (damaged, data_dir) = (Mutex::new(damaged_files(data_dir)), data_dir.to_owned());
        Self { clock, configured, backups, parts, has_history, data_dir, remembered, damaged, reports }
    }

    /// This node's bucket for recordings.
    pub(crate) fn bucket(&self) -> Option<S3Config> {
        self.configured.bucket.clone().or_else(|| bucket_of(self.parts.tables.view().tables()))
    }

    /// The periods that this node asks for.
    fn own_days(&self, tables: &Tables) -> [u32; 3] {
        if self.damaged.lock().iter().any(|(_, guards_expiry)| *guards_expiry) {
            return [0; 3];
        }
        let (shared, remembered, own) = (periods_of(tables), *self.remembered.lock(), &self.configured);
        let own = [own.cdr_keep_days, own.cdr_mask_days, own.recording_keep_days];
        std::array::from_fn(|at| {
            let otherwise = [remembered[at], own[at].or(Some(RETENTION_PERIODS[at].1))];
            longest(if shared[at].is_some() { [shared[at], own[at]] } else { otherwise }).unwrap_or(0)
        })
    }

    /// This node's report.
    pub(crate) fn settings(&self) -> ReportedStorageSettings {
        let view = self.parts.tables.view();
        let [cdr_keep_days, cdr_mask_days, recording_keep_days] = self.own_days(view.tables());
        let sinks = view.tables().sinks().keys().map(ToString::to_string).chain(self.configured.sinks.iter().cloned());
        let backups = self.backups.lock();
        ReportedStorageSettings {
            revision: view.revision,
            has_history: self.has_history,
            cdr_keep_days,
            cdr_mask_days,
            recording_keep_days,
            sinks: BTreeSet::from_iter(sinks).into_iter().collect(),
            bucket: self.bucket().map(|bucket| bucket.url),
            is_backup_overdue: backups.is_own_overdue(),
            backup_plan: backups.plan(),
            can_continue_backups: backups.can_continue,
            listeners: self
                .parts
                .locals
                .sip
                .iter()
                .map(|it| format!("{} {}", it.transport.param(), it.bound))
                .collect(),
            clear_keys: self.parts.calls.settings().is_none_or(|settings| settings.clear_keys),
        }
    }

    /// Hands the listeners of the members to the tables. An older release reports none, and is left out.
    pub(crate) fn publish_listeners(&self) {
        let mut members = Vec::new();
        for (node, settings) in self.members() {
            if let Some(ReportedStorageSettings { listeners, clear_keys, .. }) = settings
                && !listeners.is_empty()
            {
                members.push(placement::MemberListeners { node, listeners, clear_keys });
            }
        }
        self.parts.tables.set_member_listeners(members);
    }

    /// Stores the reports of other nodes.
    pub(crate) fn update(&self, new: Vec<(NodeId, ReportedStorageSettings)>) {
        self.backups.lock().update(self.parts.cluster.own_node_id(), &new);
        let (cluster, mut reports) = (self.parts.cluster.replicated_state(), self.reports.lock());
        reports.extend(new);
        reports.retain(|node, _| cluster.member(*node).is_some());
    }

    /// The members that store data, each with its name and its settings if they are known.
    fn members(&self) -> Vec<(String, Option<ReportedStorageSettings>)> {
        if self.parts.cluster.mesh().is_none() {
            return vec![("this node".to_owned(), Some(self.settings()))];
        }
        let (me, cluster) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let settings = |node| if node == me { Some(self.settings()) } else { self.reports.lock().get(&node).cloned() };
        cluster.members().values().filter(|it| !it.witness).map(|it| (it.name.to_string(), settings(it.id))).collect()
    }

    /// The names of the members that schedule backups.
    pub(crate) fn backup_nodes(&self) -> Vec<String> {
        let named =
            |(name, settings): (String, Option<ReportedStorageSettings>)| settings?.is_backup_overdue.map(|_| name);
        self.members().into_iter().filter_map(named).collect()
    }

    /// Whether every member has reported for the current tables.
    pub(crate) fn is_current(&self) -> bool {
        let revision = self.parts.tables.revision();
        self.members().iter().all(|(_, settings)| settings.as_ref().is_some_and(|it| it.revision == revision))
    }

    /// The longest periods that any member is known to ask for, and whether all members are known.
    fn days(&self) -> ([u32; 3], bool) {
        let (me, cluster) = (self.parts.cluster.own_node_id(), self.parts.cluster.replicated_state());
        let (mut days, reports) = (self.own_days(self.parts.tables.view().tables()), self.reports.lock());
        let mut is_agreed = self.parts.cluster.mesh().is_none() || cluster.member(me).is_some();
        for member in cluster.members().values().filter(|member| member.id != me && !member.witness) {
            let report = reports.get(&member.id);
            is_agreed &= report.is_some();
            for (days, theirs) in days.iter_mut().zip(report.map_or([None; 3], ReportedStorageSettings::days)) {
                *days = longest([Some(*days), theirs]).unwrap_or(0);
            }
        }
        (days, is_agreed)
    }

    /// What has expired by now. It does not block.
    pub(crate) fn cutoffs(&self) -> RetentionCutoffs {
        let ((days, is_agreed), now) = (self.days(), self.clock.for_deletion());
        let cutoff = |days: u32| Wall(if days == 0 { 0 } else { now.0.saturating_sub(u64::from(days) * DAY_MS) });
        let [rows, numbers, recordings] = days.map(cutoff);
        let recordings = if is_agreed { recordings } else { Wall(0) };
        RetentionCutoffs { history: cdr_store::RetentionCutoffs { rows, numbers, is_agreed }, recordings }
    }

    /// Saves what must survive a restart, and looks for damaged state files. It blocks.
    pub(crate) fn save(&self) {
        self.clock.save();
        self.save_backup_plan();
        let damaged = damaged_files(&self.data_dir);
        *self.damaged.lock() = damaged;
        let (shared, old) = (periods_of(self.parts.tables.view().tables()), *self.remembered.lock());
        let new: [Option<u32>; 3] = std::array::from_fn(|at| shared[at].or(old[at]));
        if new != old && state_file::save(&self.data_dir.join("retention"), &new).is_ok() {
            *self.remembered.lock() = new;
        }
    }

    /// What endangers the cluster's data, or keeps retention from working as configured.
    pub(crate) fn warnings(&self) -> Vec<StorageWarning> {
        let (members, view) = (self.members(), self.parts.tables.view());
        let mut warnings = Vec::from_iter(self.clock.warning());
        warnings.extend(self.orphaned_backup_warning());
        let mut warn = |check, what, fix: &str| warnings.push(StorageWarning { check, what, fix: fix.to_owned() });
        for (path, guards_expiry) in self.damaged.lock().iter() {
            let (effect, fix) = match guards_expiry {
                true => {
                    (", so no CDR or recording expires", "check the disk, the clock and [[storage]], then delete it")
                }
                false => ("", "check the disk, then delete it"),
            };
            warn("state_files", format!("{} is a damaged state file{effect}", path.display()), fix);
        }
        for (name, settings) in &members {
            match settings.as_ref().map(|it| it.is_backup_overdue) {
                None => {
                    let what = format!("the settings of {name} are unknown, so no CDR or recording expires");
                    warn("retention", what, "start, upgrade or remove that node");
                }
                Some(Some(true)) => {
                    warn(
                        "backup",
                        format!("the backup of {name} is overdue, incomplete or damaged"),
                        "run `tandem backup now` there to see why",
                    );
                }
                Some(_) => {}
            }
        }
        if view.revision > 0
            && self.is_backup_overdue().is_none()
            && members.iter().all(|(_, it)| it.as_ref().is_some_and(|it| it.is_backup_overdue.is_none()))
        {
            warn("backup", "no node makes scheduled backups".to_owned(), "add [backup] to one node's node.toml");
        }
        let current = members.iter().filter_map(|(name, settings)| Some((name.as_str(), settings.as_ref()?)));
        let current: Vec<_> = current.filter(|(_, settings)| settings.revision == view.revision).collect();
        for (at, shared) in periods_of(view.tables()).into_iter().enumerate() {
            let of_node = |it: &ReportedStorageSettings| Some(it.days()[at]?.to_string());
            if let Some(values) = differences(&current, shared.map(|days| days.to_string()), of_node) {
                let what = format!("`{}` differs, and the longest applies: {values}", RETENTION_PERIODS[at].0);
                warn("retention", what, "set it in [[storage]], and remove it from every node.toml");
            }
        }
        if let Some(values) = differences(&current, None, |it| Some(format!("[{}]", it.sinks.join(", ")))) {
            let what = format!("the nodes have different sinks, which therefore miss CDRs: {values}");
            warn("sinks", what, "add each sink to the tables as [[sink]], under the same name");
        }
        let of_node = |it: &ReportedStorageSettings| Some(it.bucket.clone().unwrap_or_else(|| "disk".to_owned()));
        if let Some(values) = differences(&current, bucket_of(view.tables()).map(|it| it.url), of_node) {
            let what = format!("recordings are stored in different places, so not every node serves them: {values}");
            warn("recordings", what, "set `s3_url` in [[storage]], and remove [recording.s3] from every node.toml");
        }
        warnings
    }
}

/// Lists the values of a setting with their sources, unless there is only one.
fn differences(
    nodes: &[(&str, &ReportedStorageSettings)],
    in_tables: Option<String>,
    of_node: impl Fn(&ReportedStorageSettings) -> Option<String>,
) -> Option<String> {
    let mut sources = BTreeMap::from_iter(in_tables.map(|value| (value, vec!["the tables"])));
    for (value, name) in nodes.iter().filter_map(|(name, settings)| Some((of_node(settings)?, *name))) {
        sources.entry(value).or_default().push(name);
    }
    let values: Vec<_> = sources.iter().map(|(value, names)| format!("{value} ({})", names.join(", "))).collect();
    (values.len() > 1).then(|| values.join(", "))
}
