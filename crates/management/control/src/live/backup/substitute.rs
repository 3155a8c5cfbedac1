//! Continues the backups of a node that is down or was removed, on a node without `[backup]`.

use super::{BackupWorker, Control};
use crate::storage::backup_plan::BackupPlan;
use backups::Manifest;
use placement::NodeId;
use primitives::clock::Instant;
use std::sync::Arc;
use std::time::Duration;
use supervise::ServiceSpec;

/// The interval for checking the plan's owner, the queue and the schedule.
const BACKUP_TAKEOVER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for checking that the destination is readable.
const BACKUP_DESTINATION_PROBE_INTERVAL: Duration = Duration::from_secs(60);
/// For how long the owner must be lost before its schedule is followed. A reboot should not start another series.
const BACKUP_SCHEDULE_TAKEOVER_DELAY: Duration = Duration::from_secs(600);

/// This node's state during one absence of a plan's owner.
struct BackupScheduleTakeover {
    owner: NodeId,
    since: Instant,
    next_probe: Instant,
    /// `None` while the destination is unusable.
    worker: Option<BackupWorker>,
}

pub(super) fn service(control: &Arc<Control>) -> ServiceSpec {
    let (control, runtime) = (Arc::clone(control), tokio::runtime::Handle::current());
    let mut substitute: Option<BackupScheduleTakeover> = None;
    ServiceSpec::repeating("backup", move || {
        let (cluster, now) = (&control.parts.cluster, supervise::now().mono);
        let stores_data = cluster.replicated_state().member(cluster.own_node_id()).is_some_and(|me| !me.witness);
        let plan = control.local.policy.orphaned_backup_plan().filter(|_| stores_data);
        if substitute.take_if(|it| plan.as_ref().is_none_or(|plan| plan.owner != it.owner)).is_some() {
            publish(&control, None);
        }
        // An isolated node's outdated tables must not become the newest backup.
        if let Some(plan) = plan.filter(|_| cluster.holds_lease(now)) {
            let new = BackupScheduleTakeover { owner: plan.owner, since: now, next_probe: now, worker: None };
            substitute.get_or_insert(new).run(&control, &plan, &runtime);
        }
        supervise::until_tick(BACKUP_TAKEOVER_CHECK_INTERVAL)
    })
}

/// Shows the API and the other nodes whether this node can make backups.
fn publish(control: &Control, worker: Option<&BackupWorker>) {
    *control.backup_jobs.lock() = worker.map(|worker| Arc::clone(&worker.jobs));
    control.local.policy.backups.lock().can_continue = worker.is_some();
}

impl BackupScheduleTakeover {
    fn run(&mut self, control: &Arc<Control>, plan: &BackupPlan, runtime: &tokio::runtime::Handle) {
        let now = supervise::now();
        if now.mono >= self.next_probe {
            self.next_probe = now.mono + BACKUP_DESTINATION_PROBE_INTERVAL;
            let config = plan.config();
            let open = || Some(BackupWorker::new(control, &config, config.destination().ok()?, runtime.clone()));
            // Earlier backups show that the path is the shared storage, and not an empty mount point on this machine.
            let has_backups =
                |it: &BackupWorker| Manifest::ids(&it.jobs.destination, None).is_ok_and(|ids| !ids.is_empty());
            self.worker = self.worker.take().or_else(open).filter(has_backups);
            publish(control, self.worker.as_ref());
        }
        let Some(worker) = &mut self.worker else { return };
        let is_chosen = control.local.policy.backup_substitute() == Some(control.parts.cluster.own_node_id());
        if is_chosen && now.mono.since(self.since) >= BACKUP_SCHEDULE_TAKEOVER_DELAY && plan.is_due(now.wall) {
            worker.schedule();
        }
        worker.run_next();
    }
}
