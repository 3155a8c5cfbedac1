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

pub(super) fn registers_with_carrier(trunk: &Trunk) -> bool {
    trunk.egress.as_ref().is_some_and(|egress| egress.register.is_some())
}

impl Trunks {
    /// See [`::trunk::reach::Report::registrar_penalties`].
    pub(crate) fn registrar_penalties(&self) -> BTreeMap<Name, u32> {
        let view = self.view();
        let runtimes = view
            .trunks()
            .filter(|trunk| registers_with_carrier(trunk))
            .filter_map(|trunk| self.find_runtime(&trunk.name));
        let penalties = runtimes.map(|runtime| (runtime.name.clone(), runtime.registrant_penalty()));
        penalties.filter(|(_, penalty)| *penalty > 0).take(MAX_REPORTED_UNREACHABLE_TRUNKS).collect()
    }
}

impl TrunkRuntime {
    fn registrant_penalty(&self) -> u32 {
        let set = self.gateways.lock();
        let is_down = !set.gateways().is_empty() && set.gateways().iter().all(|it| it.state() == GatewayState::Down);
        self.unanswered_registers.load(Relaxed) + if is_down { REGISTRANT_GATEWAYS_DOWN_PENALTY } else { 0 }
    }

    /// Whether this node should register with the carrier. `does_now` is whether it has so far.
    pub(super) fn should_register(&self, cluster: &Cluster, does_now: bool) -> bool {
        let now = supervise::now().mono;
        let me = cluster.own_node_id();
        let replicated = cluster.replicated_state();
        let shard = shard_of(&self.name);
        let mut nodes = cluster.nodes_in_service();
        let owner = replicated.shard(shard).owner.unwrap_or(me);
        match cluster.lease_state(now) {
            LeaseState::Held => {
                // An older owner registers whatever the reports say, and other older nodes never do.
                let is_upgraded =
                    |node: NodeId| replicated.member(node).is_some_and(|it| it.protocol >= NODE_HEALTH_REPORT_PROTOCOL);
                nodes.retain(|node| is_upgraded(*node) && is_upgraded(owner));
                let is_chosen = cluster.reachability.reports().registrant(&self.name, owner, &nodes) == me;
                is_chosen && (does_now || owner != me || cluster.may_serve_shard(shard, now))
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
    pub(super) fn other_node_contact_to_replace(&self, cluster: &Cluster) -> Option<Name> {
        let binding = self.binding.lock();
        let is_foreign = binding.source.is_some_and(|(node, _)| node != cluster.own_node_id());
        if is_foreign && cluster.holds_lease(supervise::now().mono) { binding.contact.clone() } else { None }
    }
}
