//! Lists this node's supervision tree.

use super::local::Local;
use supervise::{Activity, Status};

impl Local {
    pub(super) async fn actors(&self) -> api::Actors {
        api::Actors { node: self.name.clone(), actors: rows(self.tree.status().await, 0) }
    }
}

/// Flattens the actors at `depth` and all below them.
fn rows(actors: Vec<Status>, depth: u32) -> Vec<api::Actor> {
    let mut all = Vec::new();
    for Status { name, activity, instances, workers, restarts, queued, children } in actors {
        let state = match activity {
            Activity::Running => "running",
            Activity::Restarting => "restarting",
            Activity::Finished => "finished",
            Activity::Unresponsive => "unresponsive",
        };
        all.push(api::Actor { name, depth, state: state.to_owned(), instances, workers, restarts, queued });
        all.extend(rows(children, depth + 1));
    }
    all
}
