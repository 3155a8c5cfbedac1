//! Watches members, shards and liveness, and notifies the components that depend on them.

use crate::calls::Calls;
use crate::cluster::auth_events;
use crate::error::Error;
use crate::registrations::Registrations;
use ractor::{Actor, ActorCell, ActorProcessingErr, ActorRef};
use std::sync::Arc;
use std::time::Duration;
use supervise::AbortOnDropTask;

/// How often the cluster state is checked when no change is notified. This catches changes that only the passing of
/// time causes.
const CLUSTER_WATCH_POLL_INTERVAL: Duration = Duration::from_millis(200);

struct ClusterWatcher;

enum ClusterWatcherMessage {
    /// The members, shards or liveness of nodes may have changed.
    Look,
    /// The task that watches for cluster changes has ended, for this reason.
    Ended(String),
}

struct ClusterWatcherState {
    calls: Arc<Calls>,
    registrations: Registrations,
    auth_events: auth_events::AuthEventSender,
    _watching: AbortOnDropTask,
}

/// Starts the actor that watches the cluster's members, shards and liveness.
///
/// # Errors
/// [`Error::Spawn`].
pub(crate) async fn spawn(
    calls: Arc<Calls>,
    registrations: Registrations,
    supervisor: ActorCell,
) -> Result<ActorCell, Error> {
    let (actor, _) = Actor::spawn_linked(None, ClusterWatcher, (calls, registrations), supervisor).await?;
    Ok(actor.get_cell())
}

impl Actor for ClusterWatcher {
    type Msg = ClusterWatcherMessage;
    type State = ClusterWatcherState;
    type Arguments = (Arc<Calls>, Registrations);

    async fn pre_start(
        &self,
        myself: ActorRef<ClusterWatcherMessage>,
        (calls, registrations): Self::Arguments,
    ) -> Result<ClusterWatcherState, ActorProcessingErr> {
        let mut changes = calls.cluster.mesh().map(mesh::Handle::watch);
        let notify = myself.clone();
        let watching = async move {
            loop {
                let changed = async {
                    match &mut changes {
                        Some(changes) => changes.changed().await.is_ok(),
                        None => std::future::pending().await,
                    }
                };
                // Several changes in a row are coalesced into one update.
                let has_changed =
                    tokio::time::timeout(supervise::until_tick(CLUSTER_WATCH_POLL_INTERVAL), changed).await.is_ok();
                if myself.cast(ClusterWatcherMessage::Look).is_err() {
                    return "its actor is gone".to_owned();
                }
                if has_changed {
                    tokio::time::sleep(CLUSTER_WATCH_POLL_INTERVAL / 20).await;
                }
            }
        };
        let watching =
            AbortOnDropTask::spawn(watching, move |why| drop(notify.cast(ClusterWatcherMessage::Ended(why))));
        Ok(ClusterWatcherState {
            calls,
            registrations,
            auth_events: auth_events::AuthEventSender::default(),
            _watching: watching,
        })
    }

    async fn handle(
        &self,
        _: ActorRef<ClusterWatcherMessage>,
        message: ClusterWatcherMessage,
        state: &mut ClusterWatcherState,
    ) -> Result<(), ActorProcessingErr> {
        if let ClusterWatcherMessage::Ended(why) = message {
            return Err(why.into());
        }
        let calls = &state.calls;
        calls.cluster.refresh_call_id_shards();
        calls.effects.trunks.update_quotas_on_cluster_change();
        calls.replication.follow_cluster(calls);
        calls.takeover.follow_cluster();
        if calls.cluster.mesh().is_some() {
            calls.invite_forwarder.restart_calls_of_failed_nodes(calls, supervise::now().mono);
        }
        // A standalone node also abandons calls.
        calls.effects.records.start_merging_orphans(Arc::clone(calls) as _);
        state.registrations.follow_shard_changes();
        state.auth_events.send_new_events(&calls.cluster, &calls.contexts.auth);
        calls.effects.callbacks.send_list_if_due(&calls.cluster);
        Ok(())
    }
}
