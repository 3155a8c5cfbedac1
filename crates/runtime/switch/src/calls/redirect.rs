//! Passes a new call to another node if that one reaches the call's egress trunk and this one does not.
//!
//! The trunk is only known once the call is authenticated and routed, so this happens just before its first attempt. At
//! that point it has written no CDR and no checkpoint, and the other node simply starts again from the INVITE.

use super::slot::CallSlot;
use crate::calls::Calls;
use ::call::{Call, CallId, Effect};
use routing::AttemptTarget;

/// Forwards a new call to another node if `effect` requests a channel on a trunk that only other nodes can reach.
/// Returns `true` if it did, and the call must then be dropped here.
pub(super) fn forward_if_trunk_is_elsewhere(
    calls: &Calls,
    id: CallId,
    slot: &CallSlot,
    call: &Call,
    effect: &Effect,
) -> bool {
    let Effect::AcquireEgress { target: AttemptTarget::Trunk(egress), .. } = effect else { return false };
    let cluster = &calls.cluster;
    let reports = calls.cluster.reachability.reports();
    if !reports.misses(cluster.own_node_id(), &egress.name) {
        return false;
    }
    let (Some(key), Some((invite, flow))) = (slot.key, slot.invite_before_first_checkpoint()) else { return false };
    // Forward only once: reachability reports may be stale, so a second hop could form a loop. A caller authenticated
    // by client certificate cannot be forwarded.
    if flow.edge != 0 || calls.effects.sip_sender.transports.names(&flow).is_some() {
        return false;
    }
    let trunks: Vec<&str> = call.trunks_with_channels().chain([egress]).map(|trunk| &*trunk.name).collect();
    let mut nodes = cluster.nodes_in_service();
    nodes.retain(|node| !reports.misses(*node, &egress.name));
    let node = reports.better_than(cluster.own_node_id(), &nodes, &trunks, id.call);
    let is_passed =
        node.is_some_and(|node| calls.invite_forwarder.forward_to_node(cluster, node, key, &invite, flow, &[]));
    if is_passed {
        metrics::counter!("tandem_calls_redirected_total", "stage" => "new").increment(1);
    }
    is_passed
}
