//! Runs one actor per trunk: starts and stops them as the tables change, and restarts failed ones.

use super::Trunks;
use super::trunk_actor::{TrunkActor, TrunkActorMessage};
use crate::error::Error;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef, ActorRuntime, SupervisionEvent};
use rustc_hash::FxHashMap;
use schema::Trunk;
use std::sync::Arc;
use std::time::Duration;

/// The shortest interval between two checks for changed trunks. This bounds the delay until a change reaches the
/// trunks' actors and the quota that they allocate to other nodes. Local calls see a change immediately
/// ([`super::Trunks::current_runtime`]).
const MIN_TRUNK_CHANGE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The interval without calls or changes.
const IDLE_TRUNK_CHANGE_POLL_INTERVAL: Duration = Duration::from_secs(1);

struct TrunkSupervisor;

enum TrunkSupervisorMessage {
    /// Check whether the configuration tables have a new revision.
    Look,
}

struct RunningTrunk {
    /// The row that the actor was last given.
    row: Arc<Trunk>,
    actor: ActorRef<TrunkActorMessage>,
}

struct TrunkSupervisorState {
    trunks: Arc<Trunks>,
    revision: Option<u64>,
    _ticks: supervise::AbortOnDropTask,
    running: FxHashMap<Arc<str>, RunningTrunk>,
}

/// Starts the supervisor of all trunks.
///
/// # Errors
/// Returns [`Error::Spawn`] if the actor does not start.
pub(crate) async fn spawn(trunks: Arc<Trunks>, supervisor: ActorCell) -> Result<ActorCell, Error> {
    let (actor, _) = Actor::spawn_linked(None, TrunkSupervisor, trunks, supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for TrunkSupervisor {
    type Msg = TrunkSupervisorMessage;
    type State = TrunkSupervisorState;
    type Arguments = Arc<Trunks>;

    async fn pre_start(
        &self,
        myself: ActorRef<TrunkSupervisorMessage>,
        trunks: Arc<Trunks>,
    ) -> Result<TrunkSupervisorState, ActorProcessingErr> {
        let ticks = supervise::AbortOnDropTask::spawn(
            wake_periodically(Arc::clone(&trunks), trunks.tables.view_watch(), myself.clone()),
            drop,
        );
        let mut state = TrunkSupervisorState { trunks, _ticks: ticks, revision: None, running: FxHashMap::default() };
        state.sync_actors_with_config(&myself)?;

        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<TrunkSupervisorMessage>,
        _: TrunkSupervisorMessage,
        state: &mut TrunkSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.trunks.send_quality_report_if_due();
        state.trunks.share_route_health();
        state.sync_actors_with_config(&myself)
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<TrunkSupervisorMessage>,
        event: SupervisionEvent,
        state: &mut TrunkSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let SupervisionEvent::ActorFailed(who, why) = event else { return Ok(()) };
        let failed = state.running.iter().find(|(_, trunk)| trunk.actor.get_id() == who.get_id());
        let Some(name) = failed.map(|(name, _)| Arc::clone(name)) else { return Ok(()) };
        tracing::error!(trunk = %name, reason = %why, "trunk actor failed, restarting");
        supervise::worker_failed("trunk");
        state.running.remove(&name);
        // Restart on the next check, so that a row that crashes the actor does not cause a busy loop.
        state.revision = None;
        Ok(())
    }
}

/// Wakes the supervisor when the tables change, and regularly while there are calls.
async fn wake_periodically(
    trunks: Arc<Trunks>,
    mut view: tokio::sync::watch::Receiver<()>,
    supervisor: ActorRef<TrunkSupervisorMessage>,
) -> String {
    while supervisor.cast(TrunkSupervisorMessage::Look).is_ok() {
        tokio::time::sleep(supervise::until_tick(MIN_TRUNK_CHANGE_POLL_INTERVAL)).await;
        tokio::select! {
            biased;
            _ = view.changed() => {}
            () = trunks.has_calls.notified() => {}
            () = tokio::time::sleep(supervise::until_tick(IDLE_TRUNK_CHANGE_POLL_INTERVAL)) => {}
        }
    }
    "the trunk supervisor has stopped".to_owned()
}

impl TrunkSupervisorState {
    /// Starts, updates and stops actors to match the tables.
    fn sync_actors_with_config(&mut self, myself: &ActorRef<TrunkSupervisorMessage>) -> Result<(), ActorProcessingErr> {
        let view = self.trunks.view();
        if self.revision == Some(view.revision) {
            return Ok(());
        }
        self.revision = Some(view.revision);
        self.running.retain(|name, RunningTrunk { actor, .. }| {
            let stays = view.limited(name).is_some();
            if !stays {
                actor.stop(Some("trunk removed".to_owned()));
            }
            stays
        });
        self.trunks.add_runtimes(view.trunks_and_pools().map(|trunk| &**trunk));
        for trunk in view.trunks_and_pools() {
            match self.running.get_mut(&trunk.name) {
                Some(RunningTrunk { row, .. }) if Arc::ptr_eq(row, trunk) => {}
                Some(RunningTrunk { row, actor }) => {
                    *row = Arc::clone(trunk);
                    self.trunks.current_runtime(trunk);
                    // An actor that has just failed is restarted with the new row.
                    let _ = actor.cast(TrunkActorMessage::Changed(Arc::clone(trunk)));
                }
                None => self.start_trunk_actor(Arc::clone(trunk), myself)?,
            }
        }
        Ok(())
    }

    fn start_trunk_actor(
        &mut self,
        trunk: Arc<Trunk>,
        myself: &ActorRef<TrunkSupervisorMessage>,
    ) -> Result<(), ActorProcessingErr> {
        self.trunks.current_runtime(&trunk);
        let arguments = (Arc::clone(&self.trunks), Arc::clone(&trunk));
        let (actor, _) = ActorRuntime::spawn_linked_instant(None, TrunkActor, arguments, myself.get_cell())?;
        self.running.insert(Arc::clone(&trunk.name), RunningTrunk { row: trunk, actor });
        Ok(())
    }
}
