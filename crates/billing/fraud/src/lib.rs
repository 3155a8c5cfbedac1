//! Toll fraud control: which calls are counted, when an account's calls are suspicious, and what is then blocked.
//!
//! 1. [`Leg::classify`] selects the few call legs that fraud control counts.
//! 2. Each node's [`Meter`] follows those legs, and sums them into one [`Activity`] per account and second.
//! 3. Every node's [`Monitor`] adds up the activity of all nodes, so a new Raft leader continues with the same counts.
//! 4. The leader checks the counts against limits and [detectors](Rule), and proposes a [`Change`].
//! 5. The replicated [`Store`] holds the incidents and the accounts' history, and yields the [`BlockIndex`] for routing.
//!
//! Pure: no I/O, clock or randomness.

mod blocks;
mod currency;
mod destination;
mod detectors;
mod history;
mod incident;
mod leg;
mod meter;
mod monitor;
mod store;
mod usage;
mod wire;

pub use blocks::BlockIndex;
pub use currency::approximate_rate;
pub use destination::is_caribbean;
pub use history::History;
pub use incident::{ActionRecord, ActionStamp, Finding, Incident, Rule};
pub use leg::{Leg, LegClass};
pub use meter::{Activity, Meter, Observation};
pub use monitor::Monitor;
pub use store::{Change, ChangeOutcome, RecordKey, Store};
