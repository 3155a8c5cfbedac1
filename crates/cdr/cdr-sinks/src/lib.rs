//! External destinations for CDRs: PostgreSQL, ClickHouse, Kafka and signed HTTP batches. Each is a [`cdr::Sink`] that
//! the `cdr-log` crate feeds from the CDR log. The two databases can also answer searches and totals, as [`SqlStore`].

mod batch;
mod clickhouse;
mod config;
mod http;
mod http_client;
#[cfg(feature = "kafka")]
mod kafka;
mod postgres;
mod runtime;
mod schema;
mod sinks;
mod store;
mod tls;
mod url;

pub use config::{SinkConfig, SinkType, check};
pub use sinks::{NumberEraser, SearchSinkOptions, Sinks, feed};
pub use store::{MemberNamesFn, SqlStore};
