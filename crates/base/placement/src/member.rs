//! A cluster member.

use crate::Name;
use serde::{Deserialize, Serialize};

/// A node's ID, assigned when it joins and never reused.
pub type NodeId = u64;

/// Maximum number of nodes in a cluster.
pub const MAX_MEMBERS: usize = 256;
/// Longest name of a node, a site or a cluster, in bytes.
pub const MAX_NAME_BYTES: usize = 64;
/// Longest address, in bytes: the longest host name, and a port.
pub const MAX_ADDRESS_BYTES: usize = 261;
/// Maximum number of SIP addresses per node.
pub const MAX_SIP_ADDRESSES: usize = 16;

/// The newest inter-node protocol version that this build supports. All additions between two releases share one
/// number. 2: the ACK of an answer is sent to the standby without the full state. 3: import chunks are compressed. 4:
/// the columns in `schema::VersionGate`, and splitting of large import chunks. 5: blocked prefixes and destination
/// names in rate decks, exchange rates, and the other columns marked 5 there. 6: the account ledger, and the columns
/// marked 6. 7: in-call activity of SIP users. Later versions: see `docs/internals/formats.md`.
pub const PROTOCOL_VERSION: u32 = 29;

/// A node's status as agreed by the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum Liveness {
    /// An active member.
    Up,
    /// An active member that gives up its shards and accepts no new calls.
    Draining,
    /// The node's lease expired and its shards were reassigned. It can rejoin as a new incarnation.
    Fenced,
}

/// What a node reports about its SIP listeners. It is exchanged between the nodes, and is not replicated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberListeners {
    /// The node's name.
    pub node: String,
    /// The transport and bound address of each listener, such as `udp 192.0.2.1:5060`.
    pub listeners: Vec<String>,
    /// Whether the node sends SRTP keys over unencrypted signalling.
    pub clear_keys: bool,
}

/// One node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The node ID.
    pub id: NodeId,
    /// The node's name, unique among the members.
    pub name: Name,
    /// The node's site, which is its failure domain.
    pub site: Name,
    /// The host and port of the node's gRPC server.
    pub mesh: Name,
    /// The host and port of the node's HTTP server.
    pub http: Name,
    /// Host and port of each of the node's UDP SIP addresses, which other nodes probe to confirm that the node has
    /// failed.
    pub sip: Vec<Name>,
    /// Whether the node only votes in Raft and carries no calls.
    pub witness: bool,
    /// A counter that distinguishes the node's runs. It is incremented on every process start and after each fencing.
    pub incarnation: u64,
    /// Whether the node is up, draining or fenced.
    pub liveness: Liveness,
    /// The newest inter-node protocol version that the node supports.
    pub protocol: u32,
}

impl Member {
    /// Whether the node may own shards.
    #[must_use]
    pub fn carries(&self) -> bool {
        !self.witness && self.liveness == Liveness::Up
    }

    /// Checks that the fields supplied by a peer are within bounds.
    ///
    /// # Errors
    /// Returns a message that names the field.
    pub(super) fn check(&self) -> Result<(), String> {
        for (what, name) in [("name", &self.name), ("site", &self.site)] {
            if name.is_empty() || name.len() > MAX_NAME_BYTES || name.chars().any(char::is_control) {
                return Err(format!(
                    "a node's {what} must have 1 to {MAX_NAME_BYTES} bytes without control characters"
                ));
            }
        }
        if self.sip.len() > MAX_SIP_ADDRESSES {
            return Err(format!("a node may have at most {MAX_SIP_ADDRESSES} SIP addresses"));
        }
        let mut addresses = [&self.mesh, &self.http].into_iter().chain(&self.sip);
        if addresses.any(|address| address.len() > MAX_ADDRESS_BYTES || address.chars().any(char::is_control)) {
            return Err(format!("an address must have at most {MAX_ADDRESS_BYTES} bytes and no control characters"));
        }
        Ok(())
    }
}
