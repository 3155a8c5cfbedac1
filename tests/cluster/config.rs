//! Changes of the replicated tables.

pub(crate) mod changes;
pub(crate) mod numbers;
pub(crate) mod rows;
pub(crate) mod secrets;
pub(crate) mod tables;
pub(crate) mod warnings;
