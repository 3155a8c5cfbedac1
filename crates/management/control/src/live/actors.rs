//! Lists a node's supervision tree.

use super::Control;
use super::cluster::no_node;
use super::local::LocalResponder;
use super::node_query::{NodeQuery, NodeReply};
use api::Problem;
use supervise::{ActorRunState, SupervisedActorStatus};

impl Control {
    pub(super) async fn actors_of(&self, node: Option<String>) -> Result<api::Actors, Problem> {
        let Some(node) = node.filter(|node| *node != self.local.name) else { return Ok(self.local.actors().await) };
        let member =
            self.parts.cluster.replicated_state().member_named(&node).cloned().ok_or_else(|| no_node(&node))?;
        let read = |answer| if let NodeReply::Actors { actors } = answer { Some(actors) } else { None };
        let actors = self.peers.one(&member, &NodeQuery::Actors, read).await.map_err(|why| {
            Problem::new(503, format!("node `{node}` did not report its actors: {why}"))
                .hint("check its state and version with `tandem nodes`")
        })?;
        Ok(api::Actors { node, actors })
    }
}

impl LocalResponder {
    pub(super) async fn actors(&self) -> api::Actors {
        api::Actors { node: self.name.clone(), actors: rows(self.tree.status().await, 0) }
    }
}

/// Flattens the actors at `depth` and all below them.
fn rows(actors: Vec<SupervisedActorStatus>, depth: u32) -> Vec<api::Actor> {
    let mut all = Vec::new();
    for SupervisedActorStatus { name, activity, instances, workers, restarts, queued, children } in actors {
        let state = match activity {
            ActorRunState::Running => "running",
            ActorRunState::Restarting => "restarting",
            ActorRunState::Finished => "finished",
            ActorRunState::Unresponsive => "unresponsive",
        };
        all.push(api::Actor { name, depth, state: state.to_owned(), instances, workers, restarts, queued });
        all.extend(rows(children, depth + 1));
    }
    all
}
