//! The decisions that protect a node from its peers. Pure: the time comes in as a value.

pub mod destinations;
pub mod overload;
