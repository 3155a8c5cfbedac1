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

pub use failures::FailedCallTracker;
pub use log::{SPAN_RETENTION_MS, SpanLog, SpanLogChange};
pub use span::{NodeUptime, ServiceCondition, Span, Subject};
pub use timeline::{OutageTimeline, ServiceTime};
