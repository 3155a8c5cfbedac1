//! Socket and TLS support that signalling, media and management share.

pub mod certificates;
pub mod pktinfo;
