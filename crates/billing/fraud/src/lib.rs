//! Toll fraud control: which calls are counted, when an account's calls are suspicious, and what is then blocked.
//!
//! 1. [`MonitoredLeg::classify`] selects the few call legs that fraud control counts.
//! 2. Each node's [`LegUsageMeter`] follows those legs, and sums them into one [`AccountActivityReport`] per account and second.
//! 3. Every node's [`AccountMonitor`] adds up the activity of all nodes, so a new Raft leader continues with the same counts.
//! 4. The leader checks the counts against limits and [detectors](IncidentTrigger), and proposes a [`StoreChange`].
//! 5. The replicated [`IncidentAndHistoryStore`] holds the incidents and the accounts' history, and yields the [`BlockingIncidentIndex`] for routing.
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

pub use blocks::BlockingIncidentIndex;
pub use currency::approximate_rate;
pub use destination::is_caribbean;
pub use history::AccountRiskHistory;
pub use incident::{ActionRecord, ActionStamp, Finding, Incident, IncidentTrigger};
pub use leg::{LegClass, MonitoredLeg};
pub use meter::{AccountActivityReport, LegEvent, LegUsageMeter};
pub use monitor::AccountMonitor;
pub use store::{ChangeOutcome, IncidentAndHistoryStore, StoreChange, StoreRecordKey};
