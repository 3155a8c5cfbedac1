//! Simulates a whole call in virtual time: two user agents, the switch's call between them, and a network that drops,
//! delays, duplicates and reorders. It is deterministic for a seed, and never sleeps, opens a socket or reads a clock.

pub mod agent;
pub mod linearisability;
pub mod net;
pub mod node;
pub mod random_call;
mod seeds;
pub mod tables;
pub mod wire_checker;
pub mod world;

pub use agent::{Agent, AgentScript};
pub use net::{NetworkFaults, SimulatedNetwork};
pub use node::Node;
pub use random_call::{RandomCallSettings, play, play_with};
pub use seeds::seeds;
pub use world::World;
