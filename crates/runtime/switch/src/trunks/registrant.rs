//! Chooses the one node that registers with a trunk's carrier, which would fork its calls to several.
//!
//! Nodes report a penalty for each registrar that they have trouble reaching, and all derive the same choice from those
//! reports. Each unanswered attempt raises the penalty, so the nodes take turns until one gets through.

use super::reachability::{MAX_REPORTED_UNREACHABLE_TRUNKS, NODE_HEALTH_REPORT_PROTOCOL};
use super::{TrunkRuntime, Trunks};
use crate::cluster::{Cluster, LeaseState};
use ::trunk::gateway::GatewayState;
use placement::{NodeId, shard_of};
use schema::{Name, Trunk};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

/// The penalty while all gateways are down. It outweighs the one that other nodes keep from earlier failures.
const REGISTRANT_GATEWAYS_DOWN_PENALTY: u32 = 2;

pub(super) fn registers(trunk: &Trunk) -> bool {
    trunk.egress.as_ref().is_some_and(|egress| egress.register.is_some())
}

impl Trunks {
    /// See [`::trunk::reach::Report::registrar_penalties`].
    pub(crate) fn registrar_penalties(&self) -> BTreeMap<Name, u32> {
        let view = self.view();
        let gates = view.trunks().filter(|trunk| registers(trunk)).filter_map(|trunk| self.known(&trunk.name));
        let penalties = gates.map(|gate| (gate.name.clone(), gate.penalty()));
        penalties.filter(|(_, penalty)| *penalty > 0).take(MAX_REPORTED_UNREACHABLE_TRUNKS).collect()
    }
}

impl TrunkRuntime {
    fn penalty(&self) -> u32 {
        let set = self.gateways.lock();
        let is_down = !set.gateways().is_empty() && set.gateways().iter().all(|it| it.state() == GatewayState::Down);
        self.unanswered.load(Relaxed) + if is_down { REGISTRANT_GATEWAYS_DOWN_PENALTY } else { 0 }
    }

    /// Whether this node should register with the carrier. `does_now` is whether it has so far.
    pub(super) fn should_register(&self, cluster: &Cluster, does_now: bool) -> bool {
        let (now, me, replicated) = (supervise::now().mono, cluster.me(), cluster.replicated());
        let (shard, mut nodes) = (shard_of(&self.name), cluster.in_service());
        let owner = replicated.shard(shard).owner.unwrap_or(me);
        match cluster.lease(now) {
            LeaseState::Held => {
                // An older owner registers whatever the reports say, and other older nodes never do.
                let is_upgraded =
                    |node: NodeId| replicated.member(node).is_some_and(|it| it.protocol >= NODE_HEALTH_REPORT_PROTOCOL);
                nodes.retain(|node| is_upgraded(*node) && is_upgraded(owner));
                let is_chosen = cluster.reach.reports().registrant(&self.name, owner, &nodes) == me;
                is_chosen && (does_now || owner != me || cluster.acts_for(shard, now))
            }
            LeaseState::Lost => does_now,
            LeaseState::Alone => {
                let holder = self.binding.lock().source.map_or(owner, |(node, _)| node);
                does_now || holder == me || cluster.is_dead(holder) && nodes.iter().min() == Some(&me)
            }
        }
    }

    /// The Contact of another node's binding, which this node's registration replaces. A node without a lease replaces
    /// none, because the other may be with the majority.
    pub(super) fn replaced_contact(&self, cluster: &Cluster) -> Option<Name> {
        let binding = self.binding.lock();
        let is_foreign = binding.source.is_some_and(|(node, _)| node != cluster.me());
        binding.contact.clone().filter(|_| is_foreign && cluster.holds_lease(supervise::now().mono))
    }
}
