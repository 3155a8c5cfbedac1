//! Time in service: the outages of trunks, of customers and of the cluster itself.
//!
//! A cluster that is down cannot record anything. Each node therefore records when it was in service, and the gaps
//! that all of them leave are the cluster's outages.

mod failures;
mod log;
mod span;
#[cfg(test)]
mod tests;
mod timeline;

pub use failures::FailureTracker;
pub use log::{Change, Log, RETENTION_MS};
pub use span::{Condition, Span, Subject, Uptime};
pub use timeline::{ServiceTime, Timeline};
