//! The top of a node's supervision tree: its services, and the supervisor of the call path beside them.

use crate::service::{ServiceActor, ServiceActorMessage, ServiceSpec};
use crate::status::{STATUS_TIMEOUT, StatusRequest, SupervisedActorStatus};
use arc_swap::ArcSwap;
use ractor::{Actor, ActorCell, ActorRef};
use std::sync::Arc;

/// A handle to the top-level actors of one node. They fail and restart independently of each other.
#[derive(Clone, Default)]
pub struct Tree(Arc<ArcSwap<Vec<TopLevelActor>>>);

#[derive(Clone)]
enum TopLevelActor {
    Service(ActorRef<ServiceActorMessage>),
    Supervisor(&'static str, ActorCell),
}

/// Services that were started together. Dropping the group leaves them running.
pub struct ServiceGroup(Vec<ActorRef<ServiceActorMessage>>);

impl Tree {
    /// Starts services in order.
    pub async fn start(&self, services: Vec<ServiceSpec>) -> ServiceGroup {
        let mut actors = Vec::new();
        for service in services {
            let (actor, _) = Actor::spawn(None, ServiceActor, service).await.expect("its `pre_start` cannot fail");
            self.add(&TopLevelActor::Service(actor.clone()));
            actors.push(actor);
        }
        ServiceGroup(actors)
    }

    /// Adds a running supervisor. The caller stops it, and handles its failure.
    pub fn attach(&self, name: &'static str, supervisor: ActorCell) {
        self.add(&TopLevelActor::Supervisor(name, supervisor));
    }

    fn add(&self, branch: &TopLevelActor) {
        self.0.rcu(|branches| branches.iter().chain([branch]).cloned().collect::<Vec<_>>());
    }

    /// The top-level actors in starting order, without the services that were stopped.
    pub async fn status(&self) -> Vec<SupervisedActorStatus> {
        let mut all = Vec::new();
        for branch in self.0.load_full().iter() {
            all.extend(match branch {
                TopLevelActor::Service(actor) => {
                    StatusRequest::ask(STATUS_TIMEOUT, |inspect| {
                        drop(actor.cast(ServiceActorMessage::Inspect(inspect)))
                    })
                    .await
                }
                TopLevelActor::Supervisor(name, cell) => {
                    Some(SupervisedActorStatus::of(name, cell, STATUS_TIMEOUT).await)
                }
            });
        }
        all
    }

    /// For tests: makes every running service panic, a task at its current `await` and a thread at its next sleep.
    pub fn inject_panics(&self) {
        for branch in self.0.load().iter() {
            if let TopLevelActor::Service(actor) = branch {
                let _ = actor.cast(ServiceActorMessage::InjectPanic);
            }
        }
    }
}

impl ServiceGroup {
    /// Stops the services one by one, in the reverse of their starting order.
    pub async fn stop(self) {
        for actor in self.0.into_iter().rev() {
            // This fails only if the actor has stopped already.
            let _ = actor.stop_and_wait(None, None).await;
        }
    }
}

#[cfg(test)]
mod tests;
