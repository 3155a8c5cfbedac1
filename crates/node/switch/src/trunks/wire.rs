//! Inter-node messages about a trunk's limits.

use crate::cluster::body;
use ::trunk::quota::{Reply, Request};
use bytes::Bytes;
use routing::quality::Count;
use schema::Name;
use serde::{Deserialize, Serialize};

/// An inter-node message about a trunk.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// A request for channel or CPS quota, sent to the trunk's quota coordinator.
    Request {
        /// The trunk's name.
        trunk: Name,
        /// The sending node's request for quota.
        request: Request,
    },
    /// A reply from the trunk's quota coordinator, the node that allocates its channels and CPS.
    Reply {
        /// The trunk's name.
        trunk: Name,
        /// The quota coordinator's version of the cluster state (members and shards).
        version: u64,
        /// The quota coordinator's reply.
        reply: Reply,
    },
    /// The service route, from the node that registered with the carrier. Requires protocol 4.
    ServiceRoute {
        /// The trunk's name.
        trunk: Name,
        /// The carrier's service route, if any.
        way: Option<Box<str>>,
    },
    /// One node's trunk quality statistics. Requires protocol 5.
    Quality {
        /// The node that measured the statistics.
        node: u64,
        /// The node's trunk quality counts for the last few minutes.
        counts: Vec<Count>,
    },
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        body::encode(self)
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        body::decode(bytes)
    }
}
