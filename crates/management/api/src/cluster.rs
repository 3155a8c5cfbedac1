//! The cluster as one of its nodes sees it.

use super::Missing;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The cluster.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Cluster {
    /// The permanent cluster ID; empty while the node belongs to no cluster.
    pub id: String,
    /// The responding node.
    pub me: String,
    /// The Raft leader, as far as this node knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The term of the Raft group.
    pub term: u64,
    /// The responding node's revision of the tables.
    pub revision: u64,
    /// Whether the tables can be changed: a leader is known and a majority of the voters respond to it.
    pub quorum: bool,
    /// The members, sorted by name.
    pub nodes: Vec<Member>,
    /// Nodes that did not answer.
    #[serde(default)]
    pub missing: Vec<Missing>,
    /// The nodes whose history has diverged from the responding node's. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<String>,
}

/// Where peers send their calls and registrations.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SipAddresses {
    /// The UDP addresses of all nodes that carry calls, sorted by site. If the cluster knows none, the listeners of the
    /// responding node.
    pub addresses: Vec<SipAddress>,
}

/// A SIP listener as peers see it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SipAddress {
    /// The site of its node.
    pub site: String,
    /// The advertised host and port.
    pub address: String,
    /// The SIP transport, such as `udp`.
    pub transport: String,
}

/// A request to drain a node, or to return it to service.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    /// Its name.
    pub node: String,
    /// Whether its calls and shards move to the others.
    pub draining: bool,
}

/// A cluster member. Fields that only the node itself knows are absent while it does not respond.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// The node name, unique in the cluster.
    pub name: String,
    /// Its failure domain.
    pub site: String,
    /// `up`, `draining`, `down` (it does not answer), or `fenced` (its shards were given to others).
    pub state: String,
    /// The node is out of service because it receives no traffic from SIP peers while other nodes do. Absent if false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uplink_lost: bool,
    /// The node through which the responding node reaches this member while their direct link is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// `leader`, `voter`, `learner` or `witness`.
    #[schemars(extend("enum" = ["leader", "voter", "learner", "witness"]))]
    pub role: String,
    /// The number of shards that it owns.
    pub shards_owned: u16,
    /// The number of shards for which it is the standby.
    pub shards_backup: u16,
    /// Milliseconds until its lease runs out, by its own clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_remaining_ms: Option<u64>,
    /// The round-trip time in milliseconds; absent for the responding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rtt_ms: Option<f64>,
    /// Calls that it owns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls: Option<u64>,
    /// Other nodes' calls that signal through this node's sockets. Present only while it drains, and if all other nodes
    /// have responded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dependent_calls: Option<u64>,
    /// Its calls that a drain cannot move, because a party does not respond or does not follow. Present only while it
    /// drains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmovable_calls: Option<u64>,
    /// Addresses of record in its own shards, excluding replicas held for other nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registrations: Option<u64>,
    /// Media sessions on its relay, each with two legs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay_sessions: Option<u64>,
    /// The revision of its tables.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The digest of all rows. Equal on nodes with the same revision and release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Its software version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Where other nodes reach it.
    pub address: String,
    /// The host and port on which its HTTP API listens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// The data that no other running node has, and that removing this one could lose. For a node that is down, as it
    /// last reported. Absent if there is none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sole_copies: Vec<DataCount>,
    /// The node has not checked all its data since it started or was drained, so `sole_copies` may lack some. Absent if
    /// false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub copies_unknown: bool,
}

impl Member {
    /// What removing the node could lose, in words; `None` if nothing.
    #[must_use]
    pub fn data_at_risk(&self) -> Option<String> {
        let unknown = self.copies_unknown.then(|| "data that it has not reported yet".to_owned());
        let all: Vec<String> = self.sole_copies.iter().map(ToString::to_string).chain(unknown).collect();
        (!all.is_empty()).then(|| all.join(", "))
    }
}

/// An amount of stored data.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct DataCount {
    /// `history` or `sinks` (counted in CDRs), `cdr_files`, `recordings`, `voicemail`, or `events` (always 1).
    pub kind: String,
    /// How many.
    pub items: u64,
}

impl std::fmt::Display for DataCount {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (items, plural) = (self.items, if self.items == 1 { "" } else { "s" });
        match &*self.kind {
            "history" => write!(f, "{items} CDR{plural} of the history"),
            "sinks" => write!(f, "{items} CDR{plural} for sinks"),
            "cdr_files" => write!(f, "{items} CDR file{plural}"),
            "recordings" => write!(f, "{items} recording{plural}"),
            "voicemail" => write!(f, "{items} voicemail recording{plural}"),
            kind => write!(f, "some {kind}"),
        }
    }
}

/// A request to continue without all other nodes, which are permanently lost.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rescue {
    /// The names of all other nodes.
    pub lost: Vec<String>,
}

/// A condition that endangers stored data, or keeps retention from working as configured.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StorageWarning {
    /// `clock`, `retention`, `sinks`, `recordings`, `backup` or `state_files`.
    pub check: &'static str,
    /// The condition and its consequence.
    pub what: String,
    /// How to fix it.
    pub fix: String,
}

/// A node in the format of Prometheus's HTTP service discovery.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScrapeTarget {
    /// The host and port of its API.
    pub targets: Vec<String>,
    /// Its `node` and `site`.
    pub labels: std::collections::BTreeMap<String, String>,
}
