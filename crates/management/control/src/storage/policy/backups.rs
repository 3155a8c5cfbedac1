//! Which node makes the cluster's backups, and whether they are overdue.

use super::{ReportedStorageSettings, StoragePolicy};
use crate::storage::backup_plan::BackupPlan;
use api::StorageWarning;
use placement::{Liveness, NodeId};
use primitives::clock::Wall;
use std::path::Path;

/// The file in `data_dir` with another node's plan.
pub(super) const BACKUP_PLAN_FILE: &str = "backup-plan";

/// One node's knowledge of the cluster's backups.
#[derive(Default)]
pub(crate) struct BackupState {
    /// From this node's node.toml.
    pub(crate) own: Option<BackupPlan>,
    /// The owner of the remembered plan is lost, and this node finds backups at its destination.
    pub(crate) can_continue: bool,
    remembered: Option<BackupPlan>,
    saved: Option<BackupPlan>,
}

impl BackupState {
    pub(super) fn load(data_dir: &Path) -> Self {
        let saved: Option<BackupPlan> = state_file::load(&data_dir.join(BACKUP_PLAN_FILE)).flatten();
        Self { remembered: saved.clone(), saved, ..Self::default() }
    }

    pub(super) fn plan(&self) -> Option<BackupPlan> {
        self.own.as_ref().or(self.remembered.as_ref()).cloned()
    }

    /// Sets when the next backup is overdue.
    pub(crate) fn set_deadline(&mut self, deadline: Wall) {
        if let Some(own) = &mut self.own {
            own.deadline_ms = deadline.0;
        } else if let Some(plan) = &mut self.remembered {
            plan.deadline_ms = plan.deadline_ms.max(deadline.0);
        }
    }

    pub(super) fn update(&mut self, me: NodeId, reports: &[(NodeId, ReportedStorageSettings)]) {
        let plans = Vec::from_iter(reports.iter().map(|(node, settings)| (*node, settings.backup_plan.as_ref())));
        self.remembered = BackupPlan::merge(me, self.remembered.as_ref(), &plans).filter(|_| self.own.is_none());
    }

    /// `None` if this node's node.toml schedules no backups.
    pub(super) fn is_own_overdue(&self) -> Option<bool> {
        self.own.as_ref().filter(|own| own.every_hours > 0).map(|own| supervise::now().wall.0 > own.deadline_ms)
    }
}

impl StoragePolicy {
    /// The remembered plan, if its owner is down or was removed.
    pub(crate) fn orphaned_backup_plan(&self) -> Option<BackupPlan> {
        let (cluster, plan) = (&self.parts.cluster, self.backups.lock().remembered.clone()?);
        cluster
            .replicated_state()
            .member(plan.owner)
            .is_none_or(|owner| owner.liveness == Liveness::Fenced)
            .then_some(plan)
    }

    /// The node that follows the schedule of an orphaned plan. Two would do no harm, because each has its own series.
    pub(crate) fn backup_substitute(&self) -> Option<NodeId> {
        let cluster = &self.parts.cluster;
        let me = self.backups.lock().can_continue.then_some(cluster.own_node_id());
        let reports = self.reports.lock();
        let others = reports.iter().filter(|(node, it)| it.can_continue_backups && !cluster.is_dead(**node));
        others.map(|(node, _)| *node).chain(me).min()
    }

    /// `None` if this node neither schedules backups nor watches those of a lost node.
    pub(crate) fn is_backup_overdue(&self) -> Option<bool> {
        let own = self.backups.lock().is_own_overdue();
        own.or_else(|| {
            let plan = self.orphaned_backup_plan().filter(|plan| plan.every_hours > 0)?;
            let is_removed = self.parts.cluster.replicated_state().member(plan.owner).is_none();
            Some(supervise::now().wall.0 > plan.deadline_ms || is_removed && self.backup_substitute().is_none())
        })
    }

    pub(super) fn orphaned_backup_warning(&self) -> Option<StorageWarning> {
        let name = self.orphaned_backup_plan().filter(|plan| plan.every_hours > 0)?.owner_name;
        let (state, fix) = if self.backup_substitute().is_none() {
            ("no other node can read their destination", "add [backup] to another node's node.toml")
        } else if self.is_backup_overdue()? {
            ("the next one is overdue", "run `tandem backup now` to see why")
        } else {
            return None;
        };
        let what = format!("{name} made the backups but is down or removed, and {state}");
        Some(StorageWarning { check: "backup", what, fix: fix.to_owned() })
    }

    /// Saves the remembered plan if it has changed. It blocks.
    pub(super) fn save_backup_plan(&self) {
        let plan = self.backups.lock().remembered.clone();
        let has_changed = self.backups.lock().saved != plan;
        if has_changed && state_file::save(&self.data_dir.join(BACKUP_PLAN_FILE), &plan).is_ok() {
            self.backups.lock().saved = plan;
        }
    }
}
