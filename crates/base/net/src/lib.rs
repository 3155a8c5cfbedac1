//! Socket, TLS and HTTP support that signalling, media and management share.

pub mod certificates;
pub mod http;
pub mod pktinfo;
pub mod tcp;
