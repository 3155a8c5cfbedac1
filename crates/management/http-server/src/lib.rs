//! The HTTP server: the REST API under `/api/v1`, `/metrics`, `/healthz` and `/readyz`.
//!
//! It contains no switch logic. It accesses the tables through [`raft_store::Handle`], and live state through a
//! [`control::ControlPlane`]. It never accesses a call directly, and no call ever waits for
//! it.

mod auth;
mod connection;
mod error;
mod error_format;
mod https;
mod openapi;
mod peer;
mod preview;
mod process;
mod quotas;
mod recorder;
#[cfg(test)]
mod reference_docs;
mod request;
mod route;
mod routes;
mod row_schema;
mod server;
mod upload;

pub use auth::Token;
pub use error::Error;
pub use https::{ClusterCertificate, TlsOptions};
pub use peer::Peer;
pub use quotas::QuotaPermit;
pub use recorder::MetricsRecorder;
pub use server::{Listener, Options, PendingServer, PortalOptions, ReloadHandle, Server};
