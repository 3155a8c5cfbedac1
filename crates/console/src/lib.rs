//! The HTTP server: the REST API under `/api/v1`, `/metrics`, `/healthz` and `/readyz`.
//!
//! It contains no switch logic. It accesses the tables through [`tables::Handle`], and live state through a
//! [`ControlPlane`] that the composition root implements. It never accesses a call directly, and no call ever waits for
//! it.

mod accounts;
pub mod api;
mod auth;
mod connection;
#[cfg(test)]
mod documented;
mod error;
mod explain;
mod https;
mod imports;
mod memory;
mod openapi;
mod preview;
mod problem;
mod process;
mod recorder;
mod request;
mod routes;
mod sample;
mod server;
mod simulate;
mod switchboard;
mod time;

pub use auth::{Scope, Token};
pub use error::Error;
pub use https::Tls;
pub use imports::{Import, ImportOf, Progress, Upload};
pub use memory::{address_space, upload_memory};
pub use problem::Problem;
pub use recorder::Recorder;
pub use sample::Sample;
pub use server::{Access, Console, Listener, Options, PendingServer};
pub use simulate::{Past, span_ms};
pub use switchboard::{Answer, ControlPlane};
pub use time::{parse_time, show_time};
