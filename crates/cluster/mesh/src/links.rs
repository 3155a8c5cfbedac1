//! Supervises one link actor per member: starts and stops them as the membership changes, and restarts failed ones.

mod bandwidth;
mod session;

use crate::core::SharedState;
use crate::link::PeerLink;
use placement::NodeId;
use ractor::{Actor, ActorCell, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use supervise::{MAX_RESTARTS, RESTART_WINDOW, tasked};
use tokio::time::Instant;

/// The supervisor actor of all links.
pub(crate) struct LinkSupervisor;

/// A message to the supervisor.
pub(crate) enum LinkSupervisorMessage {
    /// The members may have changed. At most one is queued: [`watch`] sends the next after this one is handled.
    Members(ractor::RpcReplyPort<()>),
}

/// The supervisor's state.
pub(crate) struct LinkSupervisorState {
    core: Arc<SharedState>,
    links: BTreeMap<NodeId, (Arc<PeerLink>, ActorCell)>,
    restarts: VecDeque<Instant>,
}

/// Notifies the supervisor of each membership change.
pub(crate) async fn watch(core: Arc<SharedState>, links: ActorRef<LinkSupervisorMessage>) -> String {
    let mut versions = core.tables.cluster_watch();
    let mut me = core.connections.watch_me();
    loop {
        versions.mark_unchanged();
        me.mark_unchanged();
        core.connections.learn(&core.tables.cluster());
        if links.call(LinkSupervisorMessage::Members, None).await.is_err() {
            return "the supervisor of the links to other nodes has stopped".to_owned();
        }
        let changed = tokio::select! {
            changed = versions.changed() => changed,
            changed = me.changed() => changed,
        };
        if changed.is_err() {
            return "the table store has stopped".to_owned();
        }
    }
}

impl Actor for LinkSupervisor {
    type Msg = LinkSupervisorMessage;
    type State = LinkSupervisorState;
    type Arguments = Arc<SharedState>;

    async fn pre_start(
        &self,
        myself: ActorRef<LinkSupervisorMessage>,
        core: Arc<SharedState>,
    ) -> Result<LinkSupervisorState, ActorProcessingErr> {
        tasked(Box::pin(watch(Arc::clone(&core), myself.clone())), myself.get_cell()).await?;
        Ok(LinkSupervisorState { core, links: BTreeMap::new(), restarts: VecDeque::new() })
    }

    async fn handle(
        &self,
        myself: ActorRef<LinkSupervisorMessage>,
        LinkSupervisorMessage::Members(done): LinkSupervisorMessage,
        state: &mut LinkSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.follow(&myself).await?;
        // The watcher may be stopping.
        let _ = done.send(());
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<LinkSupervisorMessage>,
        event: SupervisionEvent,
        state: &mut LinkSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let (who, why) = match event {
            SupervisionEvent::ActorFailed(who, why) => (who.get_id(), why.to_string()),
            SupervisionEvent::ActorTerminated(who, _, why) => (who.get_id(), why.unwrap_or_default()),
            SupervisionEvent::ActorStarted(_) | SupervisionEvent::ProcessGroupChanged(_) => return Ok(()),
        };
        state.ended(&myself, who, why).await
    }

    async fn post_stop(
        &self,
        _: ActorRef<LinkSupervisorMessage>,
        state: &mut LinkSupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        state.core.links.store(Arc::default());
        for (_, (_, cell)) in std::mem::take(&mut state.links) {
            stop(&cell).await;
        }
        Ok(())
    }
}

impl LinkSupervisorState {
    async fn follow(&mut self, myself: &ActorRef<LinkSupervisorMessage>) -> Result<(), ActorProcessingErr> {
        let me = self.core.connections.node();
        let cluster = self.core.tables.cluster();
        let wanted: BTreeSet<NodeId> =
            cluster.members().keys().copied().filter(|node| me != 0 && *node != me).collect();
        let gone: Vec<NodeId> = self.links.keys().copied().filter(|node| !wanted.contains(node)).collect();
        for node in gone {
            if let Some((_, cell)) = self.links.remove(&node) {
                stop(&cell).await;
            }
        }
        self.core.inbound.retain(|node| cluster.member(node).is_some());
        for node in wanted {
            if !self.links.contains_key(&node) {
                self.begin(myself, node).await?;
            }
        }
        self.publish();
        Ok(())
    }

    async fn begin(
        &mut self,
        myself: &ActorRef<LinkSupervisorMessage>,
        node: NodeId,
    ) -> Result<(), ActorProcessingErr> {
        let link = Arc::new(PeerLink::new(node));
        let task = session::run(Arc::clone(&self.core), Arc::clone(&link));
        let cell = tasked(Box::pin(task), myself.get_cell()).await?;
        self.links.insert(node, (link, cell));
        Ok(())
    }

    fn publish(&self) {
        let links = self.links.iter().map(|(node, (link, _))| (*node, Arc::clone(link))).collect();
        self.core.links.store(Arc::new(links));
    }

    async fn ended(
        &mut self,
        myself: &ActorRef<LinkSupervisorMessage>,
        who: ActorId,
        why: String,
    ) -> Result<(), ActorProcessingErr> {
        let Some(node) = self.links.iter().find(|(_, (_, cell))| cell.get_id() == who).map(|(node, _)| *node) else {
            // Links that we stopped are no longer in the map. The only other child is the membership watcher.
            let stopping = self.links.is_empty() || why == LINK_STOP_REASON;
            return if stopping { Ok(()) } else { Err(why.into()) };
        };
        let name = self.core.name(node);
        tracing::error!(actor = "link", node, name, reason = %why, "cluster: the actor for the link to a node exited unexpectedly; restarting it");
        supervise::worker_failed("link");
        self.links.remove(&node);
        let now = Instant::now();
        self.restarts.push_back(now);
        self.restarts.retain(|at| now.duration_since(*at) <= RESTART_WINDOW);
        if self.restarts.len() > MAX_RESTARTS {
            return Err("the actors for the links to other nodes keep failing".into());
        }
        self.follow(myself).await
    }
}

/// The reason with which links are stopped.
const LINK_STOP_REASON: &str = "no longer a member";

async fn stop(cell: &ActorCell) {
    // If the actor does not stop in time, only its task remains, which ends with the runtime.
    if cell.stop_and_wait(Some(LINK_STOP_REASON.to_owned()), Some(std::time::Duration::from_secs(2))).await.is_err() {
        cell.kill();
    }
}
