//! Stores what the nodes report about carrier registrations, and notifies the actors of the affected trunks.

use super::Trunks;
use super::service_route::CarrierRegistrationRoute;
use super::trunk_actor::TrunkActorMessage;
use ::trunk::reachability::NodeReachabilityReport;
use placement::NodeId;
use std::sync::Arc;

impl Trunks {
    /// Stores a node's report, and notifies the trunks whose registration it may move.
    pub(crate) fn store_report(&self, node: NodeId, report: NodeReachabilityReport) {
        let (reach, report) = (&self.cluster.reach, Arc::new(report));
        let last = reach.reports().0.get(&node).cloned().unwrap_or_default();
        reach.store(supervise::now().mono, node, Arc::clone(&report));
        let (old, new) = (&last.registrar_penalties, &report.registrar_penalties);
        let changed = old.keys().chain(new.keys()).filter(|trunk| old.get(*trunk) != new.get(*trunk));
        for gate in changed.filter_map(|trunk| self.known(trunk)) {
            gate.mailbox.cast(TrunkActorMessage::Follow);
        }
    }

    /// Stores a service route received from the node that registered with the carrier.
    pub(super) fn store_binding(&self, trunk: &str, binding: CarrierRegistrationRoute) {
        if let Some(gate) = self.known(trunk) {
            let is_bound = binding.source.is_some();
            *gate.binding.lock() = binding;
            if is_bound {
                gate.mailbox.cast(TrunkActorMessage::RegisteredElsewhere);
            }
        }
    }
}
