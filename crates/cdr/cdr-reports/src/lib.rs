//! Reports from a CDR store: traffic, spend and profit from its totals, and incoming calls and channels from its rows.

mod bundles;
mod calls;
pub mod channels;
mod fees;
mod figures;
pub mod incoming;
mod range;
pub mod reconcile;
mod report;
#[cfg(test)]
mod tests;

pub use bundles::BundleCredit;
pub use fees::FeeRevenue;
pub use figures::{TrafficFigures, TrafficSide};
pub use range::{TimeRange, TimeRangeInput};
pub use report::{Kind, MAX_ROWS, Report, Request, Row};
