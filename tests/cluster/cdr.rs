//! CDRs, their replicas and reports.

pub(crate) mod availability;
pub(crate) mod copies;
pub(crate) mod erasure;
pub(crate) mod history;
pub(crate) mod records;
pub(crate) mod rejections;
pub(crate) mod reports;
pub(crate) mod retention;
