//! Why a call takes its route, and how the routes perform.

mod decision;
pub mod explain;
mod false_answers;
pub(crate) mod health_file;
pub(crate) mod invite_preview;
pub mod route_health;
pub(crate) mod volumes;
