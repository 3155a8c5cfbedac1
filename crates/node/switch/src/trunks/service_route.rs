//! Service-Route (RFC 3608): the route for calls that a carrier, such as an IMS network, returns on registration. One
//! node registers for the cluster and distributes the route to the others.

use super::wire;
use super::{Gate, Trunks};
use crate::cluster::Cluster;
use crate::hops::Hops;
use schema::Trunk;
use sip::Message;
use sip::addr::NameAddr;
use std::sync::Arc;

/// The first inter-node protocol version with [`wire::Message::ServiceRoute`].
const SPOKEN: u32 = 4;
/// Maximum number of Service-Route entries.
const MOST: usize = 8;

/// The Service-Route of a REGISTER response, as a Route header value.
pub(super) fn in_answer(response: &Message) -> Option<Arc<str>> {
    let is_one = |name: &[u8]| name.eq_ignore_ascii_case(b"Service-Route");
    let lines = response.fields().iter().filter(|field| is_one(response.field_name(field)));
    let lines = lines.filter_map(|field| std::str::from_utf8(response.field_value(field)).ok());
    let routers = lines.flat_map(|line| sip::param::split_outside_quotes(line, b',')).map(str::trim);
    let routers: Vec<&str> = routers.filter(|router| NameAddr::parse(router).is_some()).take(MOST).collect();
    (!routers.is_empty()).then(|| routers.join(", ").into())
}

impl Gate {
    /// Stores the carrier's Service-Route (`way`), if any, after a successful registration, and sends it to the other
    /// nodes.
    pub(super) fn guided(&self, cluster: &Cluster, way: Option<Arc<str>>) {
        let has_changed = way.is_some() || self.way.lock().is_some();
        *self.way.lock() = way;
        if has_changed {
            self.send_service_route(cluster);
        }
    }

    /// Sends the service route to the other nodes, including newly joined ones.
    pub(super) fn send_service_route(&self, cluster: &Cluster) {
        let message = wire::Message::ServiceRoute {
            trunk: Arc::clone(&self.name),
            way: self.way.lock().as_deref().map(Box::from),
        };
        let replicated = cluster.replicated();
        let others = replicated.members().values().filter(|member| member.id != cluster.me() && !member.witness);
        for member in others.filter(|member| member.protocol >= SPOKEN) {
            message.clone().send(cluster, member.id);
        }
    }

    /// Whether the carrier has set a service route.
    pub(super) fn is_guided(&self) -> bool {
        self.way.lock().is_some()
    }
}

impl Trunks {
    /// Stores a service route received from the node that registered with the carrier.
    pub(super) fn heard_way(&self, trunk: &str, way: Option<Box<str>>) {
        if let Some(gate) = self.known(trunk) {
            *gate.way.lock() = way.map(Arc::from);
        }
    }

    /// Adds the carrier's service route to an attempt's targets.
    pub(crate) fn guide(&self, trunk: &Trunk, mut hops: Hops) -> Hops {
        if trunk.egress.as_ref().is_some_and(|egress| egress.register.is_some())
            && let Some(way) = self.known(&trunk.name).and_then(|gate| gate.way.lock().clone())
        {
            // The outbound proxy comes first (RFC 3608 §6.1).
            let behind = |proxy: Arc<str>| format!("{proxy}, {way}").into();
            for hop in &mut hops {
                hop.route = Some(hop.route.take().map_or_else(|| Arc::clone(&way), behind));
            }
        }
        hops
    }
}
