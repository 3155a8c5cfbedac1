//! A node's host, and the admission of new nodes.

pub(crate) mod admission;
pub(crate) mod machine;
pub(crate) mod memory;
