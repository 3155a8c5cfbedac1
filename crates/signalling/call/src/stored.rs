//! The extension blocks of checkpoints and CDRs, generated from `proto/tandem/stored/v1`. They are generated in this
//! crate so that its modules can give them methods.

#![allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]

include!(concat!(env!("OUT_DIR"), "/tandem.stored.v1.rs"));

#[cfg(test)]
#[path = "../../../cluster/proto/src/released.rs"]
mod released;
