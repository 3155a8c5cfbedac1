//! Leaves a call for which this node has no media ports to another node.

use crate::calls::Calls;
use crate::replication::wire::NodeIncarnation;
use ::call::Call;
use std::time::Duration;

/// How long after its last sign of life a failed node's call may wait for a node with ports. The holder of its
/// checkpoint may be unable to choose another node.
const TAKEOVER_MEDIA_PORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Reserves the ports for a call of the node `from`, last known to be up `age` ago. Returns `false` if there are too
/// few and the call is better off elsewhere: on its draining node, or on a node that has ports.
pub(super) fn admit(here: &Calls, from: NodeIncarnation, call: &Call, age: Duration) -> bool {
    if here.effects.media.reserve(call.id(), call.port_pairs()) {
        return true;
    }
    let cluster = &here.cluster;
    cluster.reach.changed.notify_one();
    let has_ports = |node| node != cluster.me() && !cluster.reach.report_matches(node, |report| report.is_full);
    // An emergency call can use the ports that are kept for it.
    let is_last_resort = || {
        call.is_emergency() || age >= TAKEOVER_MEDIA_PORT_TIMEOUT || !cluster.in_service().into_iter().any(has_ports)
    };
    from.is_over(&cluster.replicated()) && is_last_resort()
}
