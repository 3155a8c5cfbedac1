//! The HTTP server: the REST API under `/api/v1`, `/metrics`, `/healthz` and `/readyz`.
//!
//! It contains no switch logic. It accesses the tables through [`tables::Handle`], and live state through a
//! [`control::ControlPlane`]. It never accesses a call directly, and no call ever waits for
//! it.

mod auth;
mod columns;
mod connection;
#[cfg(test)]
mod documented;
mod error;
mod error_format;
mod https;
mod openapi;
mod preview;
mod process;
mod recorder;
mod request;
mod route;
mod routes;
mod server;
mod upload;

pub use auth::Token;
pub use error::Error;
pub use https::Tls;
pub use recorder::Recorder;
pub use server::{Access, Listener, Options, Peer, PendingServer, Server};
