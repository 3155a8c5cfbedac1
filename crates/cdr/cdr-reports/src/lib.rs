//! Reports on traffic, spend, profit and trunk availability, computed from the totals of a CDR store.

mod bundles;
mod figures;
mod range;
pub mod reconcile;
mod report;
#[cfg(test)]
mod tests;

pub use bundles::BundleCredit;
pub use figures::{Figures, Side};
pub use range::{Range, Times};
pub use report::{Kind, MAX_ROWS, Report, Request, Row};
