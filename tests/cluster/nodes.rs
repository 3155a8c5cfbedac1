//! Forming a cluster, and the links between its nodes.

pub(crate) mod abuse;
pub(crate) mod clocks;
pub(crate) mod environment_faults;
pub(crate) mod faults;
pub(crate) mod foreign_nodes;
pub(crate) mod harness;
pub(crate) mod membership;
pub(crate) mod newer_peer;
pub(crate) mod raw_grpc;
pub(crate) mod rpc;
pub(crate) mod startup;
pub(crate) mod uplink;
pub(crate) mod wan_latency;
