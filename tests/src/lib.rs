//! Starts nodes and foreign user agents for the integration tests, and reads what they leave behind.
//!
//! It starts, controls and observes processes, and speaks SIP only as a peer, never on behalf of the node, so a test
//! sees what a peer would see. Each test uses its own 127.x.y.z addresses and temporary directory, so tests run in
//! parallel.

pub mod agent;
pub mod audio;
pub mod baresip;
pub mod browser;
pub mod capture;
pub mod cdr;
pub mod cluster;
pub mod datagram;
pub mod disk;
pub mod handset;
pub mod kamailio;
pub mod lab;
pub mod lossy_relay;
pub mod network;
pub mod node;
pub mod page;
pub mod pjsua;
pub mod prerequisites;
pub mod process;
pub mod sipp;
pub mod tables;
pub mod telephone;
pub mod timing;
pub mod traces;
pub mod voice_service;
pub mod volume;
pub mod wall_clock;

pub use agent::Agent;
pub use baresip::Baresip;
pub use browser::Browser;
pub use cdr::Cdr;
pub use cluster::Cluster;
pub use handset::Handset;
pub use lab::Lab;
pub use node::Node;
pub use page::Page;
pub use prerequisites::{Tool, audio_sample, has};
pub use sipp::Sipp;
pub use telephone::Telephone;
pub use volume::Volume;
