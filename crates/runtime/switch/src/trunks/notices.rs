//! Stores what the nodes report about carrier registrations, and notifies the actors of the affected trunks.

use super::Trunks;
use super::service_route::CarrierRegistrationRoute;
use super::trunk_actor::TrunkActorMessage;
use ::trunk::reachability::NodeReachabilityReport;
use placement::NodeId;
use std::sync::Arc;

impl Trunks {
    /// Stores a node's report, and notifies the trunks whose registration it may move.
    pub(crate) fn store_reachability_report(&self, node: NodeId, report: NodeReachabilityReport) {
        let reach = &self.cluster.reachability;
        let report = Arc::new(report);
        let last = reach.reports().0.get(&node).cloned().unwrap_or_default();
        reach.store_report(supervise::now().mono, node, Arc::clone(&report));
        let old = &last.registrar_penalties;
        let new = &report.registrar_penalties;
        let changed = old.keys().chain(new.keys()).filter(|trunk| old.get(*trunk) != new.get(*trunk));
        for runtime in changed.filter_map(|trunk| self.find_runtime(trunk)) {
            runtime.mailbox.cast(TrunkActorMessage::Follow);
        }
    }

    /// Stores a service route received from the node that registered with the carrier.
    pub(super) fn store_received_registration_route(&self, trunk: &str, binding: CarrierRegistrationRoute) {
        if let Some(runtime) = self.find_runtime(trunk) {
            let is_bound = binding.source.is_some();
            *runtime.binding.lock() = binding;
            if is_bound {
                runtime.mailbox.cast(TrunkActorMessage::RegisteredElsewhere);
            }
        }
    }
}
