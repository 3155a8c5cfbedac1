//! Keeps the bindings of phones that registered through a failed node, as [`EdgeOutages`] decides.
//!
//! Every node applies the grace period to its own rows, because the owner may have failed too. The owner then probes
//! the phones from its own socket, as a call would reach them, and replicates what their responses extend.

use super::contacts::listens_at;
use super::{AOR_SUPERVISOR_COUNT, Registrar, distributed, keepalive};
use crate::random;
use ::registrar::{Binding, EdgeOutages};
use parking_lot::Mutex;
use placement::shard_of;
use primitives::clock::Instant;
use sip::{Flow, Transport};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A binding gets its grace period this long before it would expire, which is a few sweeps.
const GRACE_LOOKAHEAD: Duration = Duration::from_secs(3);
/// How long the response to a probe is awaited.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most probes that await a response, enough for a million phones.
const MAX_PENDING_PROBES: usize = 250_000;

/// The outages of the nodes, and the probes to their phones.
pub(super) struct FailedEdges {
    /// This node was down until then.
    started: Instant,
    outages: Mutex<Option<EdgeOutages>>,
    /// By the random token in their branch.
    probes: Mutex<BTreeMap<u64, PendingProbe>>,
}

struct PendingProbe {
    aor: Arc<str>,
    contact: Box<str>,
    sent: Instant,
}

impl FailedEdges {
    pub(super) fn new() -> Self {
        Self { started: supervise::now().mono, outages: Mutex::default(), probes: Mutex::default() }
    }

    pub(super) fn outages(&self) -> EdgeOutages {
        self.outages.lock().clone().unwrap_or_default()
    }

    /// Gives their grace period to the bindings of supervisor `share` that are about to expire. Call it before each
    /// expiry sweep.
    pub(super) fn extend_expiring_bindings(&self, registrar: &Registrar, share: usize) {
        let now = supervise::now();
        self.observe_nodes(registrar, now.mono);
        if share == 0 {
            self.probes.lock().retain(|_, probe| now.mono.since(probe.sent) < PROBE_TIMEOUT);
        }
        let outages = self.outages();
        if !outages.is_in_grace(now.mono) {
            return;
        }
        for aor in registrar.contacts.list_expiring(share, AOR_SUPERVISOR_COUNT, now, GRACE_LOOKAHEAD) {
            registrar.contacts.extend_bindings(&aor, None, now, |binding| outages.grace_until(binding));
        }
    }

    fn observe_nodes(&self, registrar: &Registrar, now: Instant) {
        let cluster = &registrar.cluster;
        if cluster.mesh().is_none() || cluster.is_starting() {
            return;
        }
        let mut outages = self.outages.lock();
        let outages = outages.get_or_insert_with(|| {
            // Shards return to a restarted node, whose phones may not have noticed yet.
            let mut outages = EdgeOutages::default();
            outages.observe_node(self.started, cluster.own_node_id(), false);
            outages.observe_node(self.started, cluster.own_node_id(), true);
            outages
        });
        for node in cluster.replicated_state().members().keys().copied() {
            outages.observe_node(now, node, cluster.is_up(node) && !cluster.reachability.is_unreachable(node));
        }
    }

    /// Sends an OPTIONS to a phone from this node's own socket, if it has an address that could accept one.
    pub(super) fn probe_phone(&self, registrar: &Registrar, aor: Arc<str>, phone: &Binding) {
        let transport = phone.flow.transport;
        let remote = if transport == Transport::Udp { Some(phone.flow.remote) } else { listens_at(phone) };
        let Some(remote) = remote else { return };
        let Some(local) = registrar.sip_sender.locals.pick_listener(transport, remote) else { return };
        let token = random::seed();
        let mut probes = self.probes.lock();
        if probes.len() >= MAX_PENDING_PROBES {
            metrics::counter!("tandem_queue_full_total", "queue" => "registrations").increment(1);
            return;
        }
        probes.insert(token, PendingProbe { aor, contact: phone.contact.clone(), sent: supervise::now().mono });
        drop(probes);
        keepalive::send_options(registrar, phone, &Flow::new(transport, local.bound, remote), token);
    }

    /// Extends the binding whose probe has this token, if there is one.
    pub(super) fn extend_binding_on_probe_response(&self, registrar: &Registrar, token: u64, status: u16) {
        if !EdgeOutages::proves_phone(status) {
            return;
        }
        let Some(probe) = self.probes.lock().remove(&token) else { return };
        let now = supervise::now();
        let outages = self.outages();
        let is_owner = registrar.cluster.may_serve_shard(shard_of(&probe.aor), now.mono);
        let turn = is_owner.then(|| distributed::write_epoch(&registrar.cluster, &probe.aor));
        let until = |binding: &Binding| {
            if binding.contact == probe.contact { outages.extension_by_response(now.mono, binding) } else { None }
        };
        if registrar.contacts.extend_bindings(&probe.aor, turn, now, until) && is_owner {
            registrar.contacts.queue_aor_for_replication(&probe.aor);
        }
    }
}
