//! External destinations for CDRs: PostgreSQL, ClickHouse, Kafka and signed HTTP batches. Each is a [`cdr::Sink`] that
//! the `cdr-log` crate feeds from the CDR log. The two databases can also answer searches and totals, as [`SqlStore`].

mod batch;
mod clickhouse;
mod config;
mod http;
#[cfg(feature = "kafka")]
mod kafka;
mod postgres;
mod running;
mod runtime;
mod schema;
mod store;
mod tls;
mod url;
mod web;

pub use config::{Kind, SinkConfig, check};
pub use running::{Eraser, Sinks, StoreOptions, feed};
pub use store::{Members, SqlStore};
