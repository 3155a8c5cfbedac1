//! Where a provisioned phone registers.

use crate::ControlPlane;
use schema::{Tables, Transport};
use sip::uri::{host_ip, split_host_port};

/// A phone's server and backup server.
pub(super) struct PhoneRegistrationServers {
    /// Hosts with optional ports, in order.
    pub(super) addresses: Vec<String>,
    pub(super) transport: Transport,
}

impl PhoneRegistrationServers {
    /// Those of the brand, or else one node of each site. TCP is preferred, because a phone notices at once when its
    /// connection is closed.
    pub(super) fn of(tables: &Tables, plane: &dyn ControlPlane) -> Self {
        let brand = tables.brand_owned_by(None);
        let usual = if plane.serves_tcp() { Transport::Tcp } else { Transport::Udp };
        let transport = brand.and_then(|brand| brand.sip_transport).unwrap_or(usual);
        let mut addresses: Vec<_> = brand.iter().flat_map(|it| &it.sip_servers).map(ToString::to_string).collect();
        if addresses.is_empty() {
            let mut nodes = plane.sip_addresses().addresses;
            nodes.retain(|node| node.transport == "udp" || node.transport == transport.as_str());
            nodes.dedup_by(|one, other| one.site == other.site);
            addresses = nodes.into_iter().map(|node| node.address).collect();
        }
        Self { addresses, transport }
    }

    /// The server at `index`; empty if there is none. A name without a port has port 0, which selects DNS SRV.
    pub(super) fn host_and_port(&self, index: usize) -> (&str, u16) {
        let (host, port) = self.addresses.get(index).and_then(|it| split_host_port(it)).unwrap_or_default();
        let usual = if self.transport == Transport::Tls { 5061 } else { 5060 };
        (host, port.or(host_ip(host).map(|_| usual)).unwrap_or(0))
    }

    /// Warnings about what delays or prevents a phone's failover.
    pub(super) fn weaknesses(&self) -> impl Iterator<Item = &'static str> + use<> {
        let is_fixed = self.addresses.len() > 1 && host_ip(self.host_and_port(0).0).is_some();
        let fixed =
            "Linphone has no backup server, and fails over only by DNS: put a name in the brand's `sip_servers`";
        let udp = "over UDP, a phone may take over a minute to notice a failed node: use TCP or TLS";
        is_fixed.then_some(fixed).into_iter().chain((self.transport == Transport::Udp).then_some(udp))
    }
}
