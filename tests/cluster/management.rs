//! The API, the console and their users.

pub(crate) mod call_control;
pub(crate) mod consoles;
pub(crate) mod events;
pub(crate) mod identity;
pub(crate) mod portal;
pub(crate) mod shared_cluster;
pub(crate) mod sign_in;
pub(crate) mod trust;
pub(crate) mod views;
