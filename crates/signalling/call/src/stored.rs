//! The extension blocks of checkpoints, generated from `proto/tandem/stored/v1`. They are generated in this
//! crate so that its modules can give them methods.

#![allow(missing_docs, unreachable_pub, dead_code, clippy::all, reason = "generated")]

include!("../generated/stored.rs");
