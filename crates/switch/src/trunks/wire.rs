//! Inter-node messages about a trunk's limits.

use crate::cluster::body;
use ::trunk::quota::{Reply, Request};
use bytes::Bytes;
use model::Name;
use routing::quality::Count;
use serde::{Deserialize, Serialize};

/// One message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// To the trunk's leader.
    Request {
        /// Which trunk.
        trunk: Name,
        /// The member's request.
        request: Request,
    },
    /// From the trunk's leader.
    Reply {
        /// Which trunk.
        trunk: Name,
        /// The leader's version of the members and shards.
        version: u64,
        /// The leader's reply.
        reply: Reply,
    },
    /// The service route, from the node that registered with the carrier. Requires protocol 4.
    Way {
        /// Which trunk.
        trunk: Name,
        /// The carrier's service route, if any.
        way: Option<Box<str>>,
    },
    /// One node's trunk quality statistics. Requires protocol 5.
    Quality {
        /// Which node.
        node: u64,
        /// Its counts for the last few minutes.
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
