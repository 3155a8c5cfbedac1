//! Metrics sampled on demand, for objects that come and go on this node.

use crate::MetricSample;
use crate::sample::{MAX_ACCOUNTS_WITH_BALANCE_METRICS, units};
use placement::Liveness;
use switch::Components;
use trunk::gateway::GatewayState;

/// Samples for trunks, gateways, accounts with active calls, other nodes and the relay.
pub(super) fn of(parts: &Components) -> Vec<MetricSample> {
    let mut all = trunks(parts);
    let unbilled = parts.calls.unbilled_cost_by_payer().into_iter().take(MAX_ACCOUNTS_WITH_BALANCE_METRICS);
    all.extend(
        unbilled.map(|(name, cost)| MetricSample::new("tandem_account_unbilled", &[("account", &*name)], units(cost))),
    );
    all.extend(parts.cluster.mesh().into_iter().flat_map(mesh::Handle::peers).flat_map(|peer| peer_of(&peer)));
    let replicated = parts.cluster.replicated_state();
    let is_drained = replicated.member(parts.cluster.own_node_id()).is_some_and(|me| me.liveness == Liveness::Draining);
    all.push(MetricSample::new("tandem_node_drained", &[], f64::from(u8::from(is_drained))));
    let cpu = parts.relay.gauges().cpu.as_secs_f64();
    all.push(MetricSample::new("tandem_relay_cpu_seconds_total", &[], cpu));
    let stalled = parts.stall.stalled();
    all.push(MetricSample::new("tandem_stalled_seconds_total", &[], stalled.total.as_secs_f64()));
    all.push(MetricSample::new("tandem_stalls_total", &[], stalled.times as f64));
    all
}

fn trunks(parts: &Components) -> Vec<MetricSample> {
    let view = parts.tables.view();
    let mut all = super::traffic::samples(parts, &view);
    for trunk in parts.trunks.statuses_of(view.trunks()) {
        all.push(MetricSample::new("tandem_channels_used", &[("trunk", &*trunk.name)], trunk.used.into()));
        let limit = trunk.channels.map_or(0.0, f64::from);
        all.push(MetricSample::new("tandem_channels_limit", &[("trunk", &*trunk.name)], limit));
        if let Some(registered) = trunk.registered {
            let registered = f64::from(u8::from(registered));
            all.push(MetricSample::new("tandem_trunk_registered", &[("trunk", &*trunk.name)], registered));
        }
        for (gateway, state) in &trunk.gateways {
            let up = match state {
                // Calls still go to this gateway, but its health is unknown.
                GatewayState::Unknown => continue,
                GatewayState::Up => 1.0,
                GatewayState::Down => 0.0,
            };
            let labels = [("trunk", &*trunk.name), ("gateway", &**gateway)];
            all.push(MetricSample::new("tandem_gateway_up", &labels, up));
        }
    }
    all
}

fn peer_of(peer: &mesh::Peer) -> Vec<MetricSample> {
    let labels = [("peer", peer.name.as_str())];
    let mut all = vec![MetricSample::new("tandem_node_up", &labels, if peer.is_heard() { 1.0 } else { 0.0 })];
    all.push(MetricSample::new("tandem_mesh_detour", &labels, f64::from(u8::from(peer.via.is_some()))));
    all.extend(peer.rtt.map(|rtt| MetricSample::new("tandem_mesh_round_trip_seconds", &labels, rtt.as_secs_f64())));
    all.extend(peer.clock_ms.map(|ms| MetricSample::new("tandem_clock_ahead_seconds", &labels, ms as f64 / 1000.0)));
    all
}
