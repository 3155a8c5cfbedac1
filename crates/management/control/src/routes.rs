//! Why a call takes its route, and how the routes perform.

pub mod explain;
pub(crate) mod invite_preview;
pub mod route_health;
pub(crate) mod volumes;
