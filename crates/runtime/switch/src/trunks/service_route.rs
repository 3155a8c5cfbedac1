//! Service-Route (RFC 3608): the route for calls that a carrier, such as an IMS network, returns on registration. One
//! node registers for the cluster and distributes the route to the others, together with the server that accepted the
//! registration.

use super::wire;
use super::{TrunkRuntime, Trunks};
use crate::cluster::Cluster;
use crate::hops::NextHops;
use placement::NodeId;
use schema::Trunk;
use sip::addr::NameAddr;
use sip::{Flow, Message};
use std::net::SocketAddr;
use std::sync::Arc;

/// The first inter-node protocol version with [`wire::TrunkMeshMessage::ServiceRoute`].
const SERVICE_ROUTE_PROTOCOL: u32 = 4;
/// Maximum number of Service-Route entries.
const MAX_SERVICE_ROUTE_ENTRIES: usize = 8;

/// What a registration determines for the calls to its carrier.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CarrierRegistrationRoute {
    /// The Service-Route, as a Route header value.
    pub(super) route: Option<Arc<str>>,
    /// The server that accepted the REGISTER. Other proxies of an IMS network do not know the registration.
    pub(super) server: Option<SocketAddr>,
    /// The node that sent the REGISTER, and its listener.
    pub(super) source: Option<(NodeId, SocketAddr)>,
    /// The registered Contact URI, before the trunk's rules.
    pub(super) contact: Option<Arc<str>>,
}

/// The Service-Route of a REGISTER response, as a Route header value.
pub(super) fn service_route_of_response(response: &Message) -> Option<Arc<str>> {
    let is_one = |name: &[u8]| name.eq_ignore_ascii_case(b"Service-Route");
    let lines = response.fields().iter().filter(|field| is_one(response.field_name(field)));
    let lines = lines.filter_map(|field| std::str::from_utf8(response.field_value(field)).ok());
    let routers = lines.flat_map(|line| sip::param::split_outside_quotes(line, b',')).map(str::trim);
    let routers: Vec<&str> =
        routers.filter(|router| NameAddr::parse(router).is_some()).take(MAX_SERVICE_ROUTE_ENTRIES).collect();
    (!routers.is_empty()).then(|| routers.join(", ").into())
}

impl TrunkRuntime {
    /// Stores the result of a registration, and sends it to the other nodes.
    pub(super) fn store_registration_route(&self, cluster: &Cluster, binding: CarrierRegistrationRoute) {
        *self.binding.lock() = binding;
        self.send_service_route(cluster);
    }

    /// Sends the service route to the other nodes, including newly joined ones.
    pub(super) fn send_service_route(&self, cluster: &Cluster) {
        let CarrierRegistrationRoute { route, server, source, contact } = self.binding.lock().clone();
        let message = wire::TrunkMeshMessage::ServiceRoute {
            trunk: Arc::clone(&self.name),
            way: route.as_deref().map(Box::from),
            server,
            source,
            contact,
        };
        let replicated = cluster.replicated_state();
        let others =
            replicated.members().values().filter(|member| member.id != cluster.own_node_id() && !member.witness);
        for member in others.filter(|member| member.protocol >= SERVICE_ROUTE_PROTOCOL) {
            message.clone().send_to(cluster, member.id);
        }
    }

    /// Whether a registration has succeeded.
    pub(super) fn has_registration_route(&self) -> bool {
        *self.binding.lock() != CarrierRegistrationRoute::default()
    }
}

impl Trunks {
    /// Adds the carrier's service route to an attempt's targets, and puts the server of the registration first among
    /// those of its gateway. With `same_source`, that server is reached through the node that has registered.
    pub(crate) fn apply_service_route(&self, trunk: &Trunk, mut hops: NextHops) -> NextHops {
        let registers = trunk.egress.as_ref().and_then(|egress| egress.register.as_ref());
        let Some(runtime) = registers.and_then(|_| self.find_runtime(&trunk.name)) else { return hops };
        let CarrierRegistrationRoute { route, server, source, .. } = runtime.binding.lock().clone();
        for servers in hops.chunk_by_mut(|one, next| one.gateway == next.gateway) {
            servers.sort_by_key(|hop| Some(hop.remote) != server);
        }
        if let Some((edge, local)) = source
            && registers.is_some_and(|row| row.same_source)
        {
            for hop in hops.iter_mut().filter(|hop| Some(hop.remote) == server) {
                hop.flow = self.cluster.usable_flow(Flow { edge, ..Flow::new(hop.transport, local, hop.remote) });
            }
        }
        if let Some(way) = route {
            // The outbound proxy comes first (RFC 3608 §6.1).
            let behind = |proxy: Arc<str>| format!("{proxy}, {way}").into();
            for hop in &mut hops {
                hop.route = Some(hop.route.take().map_or_else(|| Arc::clone(&way), behind));
            }
        }
        hops
    }
}
