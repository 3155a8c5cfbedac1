//! The conditions that a test sets for the node.

use call::input::ChannelRefusal;
use ledger::credit::Money;
use sip::Transport;
use std::net::SocketAddr;

/// The node's simulated conditions and failures.
#[derive(Clone, Debug, Default)]
pub struct SimulatedNodeConditions {
    /// Each gateway is called over its own transport, instead of UDP.
    pub uses_gateway_transports: bool,
    /// The final statistics that the relay reports.
    pub media_stats: call::input::MediaStats,
    /// The inquiries that calls have made.
    pub inquiries: Vec<call::inquiry::ExternalQuery>,
    /// The replies to the next inquiries; `None` for one that gets none.
    pub replies: std::collections::VecDeque<Option<call::inquiry::ExternalQueryReply>>,
    /// The ingress trunk's rejection, if any.
    pub admit: Option<ChannelRefusal>,
    /// Trunks that have no channel, and as `account:NAME` the accounts that have none for a leg that they forward.
    pub full: Vec<&'static str>,
    /// The accounts whose paid channels are in use, so that their calls burst.
    pub bursting: Vec<&'static str>,
    /// Trunks whose gateways are known to be down.
    pub down: Vec<&'static str>,
    /// Credit available per call to an account with credit control.
    pub credit: Option<Money>,
    /// The billed seconds that are left of any bundle.
    pub bundle_seconds: u64,
    /// What the daily limit leaves for a call that a bundle may cover.
    pub daily_credit: Option<Money>,
    /// The ledger does not respond to the credit requests of answered calls.
    pub is_ledger_slow: bool,
    /// The only account to which `credit` applies; if absent, it applies to all.
    pub credit_account: Option<&'static str>,
    /// The index of the call whose ports are withheld in a takeover, as if a slower node had taken it over.
    pub slow_call: Option<usize>,
    /// Those ports, for the test to deliver.
    pub withheld_ports: Option<Vec<[SocketAddr; 2]>>,
    /// No media port is free.
    pub no_ports: bool,
    /// Media ports are free for only one stream.
    pub one_stream: bool,
    /// The relay also has an IPv6 address.
    pub has_v6: bool,
    /// Contacts of SIP users and registered trunks, best first.
    pub contacts: Vec<SocketAddr>,
    /// The SIP user of each contact. A user that is not listed has all contacts.
    pub users: Vec<&'static str>,
    /// Each contact's q-value in thousandths; equal by default.
    pub preferences: Vec<u16>,
    /// The contact that has registered with push parameters for `apns` (RFC 8599).
    pub app: Option<SocketAddr>,
    /// The contacts' transport, if not UDP.
    pub over: Option<Transport>,
    /// The node that holds their connections; 0 for this one.
    pub edge: u64,
    /// The node that holds the connections is down.
    pub is_edge_down: bool,
    /// A party reachable only through one edge node, as behind NAT: its address and that node. Messages sent to it any
    /// other way are lost.
    pub nat: Option<(SocketAddr, u64)>,
    /// The number of the node that calls are taken over from, and whether it still runs.
    pub previous: Option<(u64, bool)>,
    /// A takeover is given back if a party does not follow.
    pub takes_over_tentatively: bool,
    /// A takeover has waited for the parties, because the former node may still run.
    pub postpones_takeovers: bool,
    /// Addresses that cannot be reached.
    pub unreachable: Vec<SocketAddr>,
    /// The transport on which messages above 1,300 bytes are silently lost.
    pub drops_large: Option<Transport>,
    /// TCP connections are refused.
    pub refuses_tcp: bool,
    /// The agent that receives everything sent over TCP.
    pub tcp_server: Option<SocketAddr>,
    /// The address from which a disconnected party has registered again.
    pub returned: Option<SocketAddr>,
    /// Calls that the cluster has delivered to customers.
    pub deliveries: Vec<call::effect::DeliveredCallerId>,
    /// The transport that incoming messages arrive over, if not UDP.
    pub arrives_over: Option<Transport>,
}
