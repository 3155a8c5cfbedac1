//! `[[records.sink]]` of node.toml. No message or `Debug` output contains a URL, because it can hold a password.

use crate::batch::{AcceptedRowsFilter, BadRowIsolatingSink, Destination, bisect, unavailable};
use crate::clickhouse::ClickHouse;
use crate::http::HttpSink;
use crate::postgres::Postgres;
use crate::store::{MemberNamesFn, SqlStore};
use crate::tls::read_authorities;
use cdr::{Cdr, Sink};
use cdr_log::SinkSendOutcome;
use net::certificates::trust::CaCertificates;
use serde::Deserialize;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The most sinks of a node. Each has a thread and reads the whole CDR log.
const MAX_SINKS: usize = 16;
const MAX_SINK_NAME_BYTES: usize = 32;
/// Rows per batch. An HTTP batch is about 1 MB, and is halved if the endpoint refuses its size.
const BATCH_ROWS: usize = 5_000;
const HTTP_BATCH_ROWS: usize = 500;
/// How long one step of a replay starts further requests.
const REPLAY_STEP_TIME_BUDGET: Duration = Duration::from_secs(10);

/// The protocol of a sink.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(try_from = "String")]
pub enum SinkType {
    /// A PostgreSQL database.
    Postgres,
    /// A ClickHouse database, through its HTTP interface.
    ClickHouse,
    /// A Kafka topic.
    Kafka,
    /// An HTTP endpoint that receives signed batches.
    Http,
}

impl SinkType {
    const fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::ClickHouse => "clickhouse",
            Self::Kafka => "kafka",
            Self::Http => "http",
        }
    }
}

impl TryFrom<String> for SinkType {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        let kind = [Self::Postgres, Self::ClickHouse, Self::Kafka, Self::Http].into_iter().find(|it| it.name() == name);
        kind.ok_or_else(|| "must be postgres, clickhouse, kafka or http".to_owned())
    }
}

/// The settings of one sink.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SinkConfig {
    /// Protocol of the destination.
    /// Type: `postgres`, `clickhouse`, `kafka` or `http`. Default: required.
    pub kind: SinkType,
    /// Address and credentials of the destination.
    /// Type: URL. Default: required.
    pub url: String,
    /// Identifies the sink's backlog, metrics and log lines.
    /// Type: up to 32 letters, digits, `-` and `_`. Default: the `kind`.
    pub name: Option<String>,
    /// Key that signs each batch.
    /// Type: `whsec_` and 24 to 64 bytes in Base64. Default: required for `http`.
    pub secret: Option<String>,
    /// PEM file with the CAs of the server's certificate.
    /// Type: path. Default: the system's CAs.
    pub ca: Option<PathBuf>,
}

impl fmt::Debug for SinkConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SinkConfig").field("kind", &self.kind).field("name", &self.name).finish_non_exhaustive()
    }
}

impl SinkConfig {
    /// The sink's name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_else(|| self.kind.name())
    }

    /// Creates the sink. It connects only when it is written to.
    ///
    /// # Errors
    /// The invalid setting, and how to correct it.
    pub fn open(&self) -> Result<Box<dyn Sink>, String> {
        Ok(Box::new(BadRowIsolatingSink::new(self.destination()?)))
    }

    /// Sends the first of `rows`, as many as fit in about ten seconds, on a connection of its own. `is_backfill` says that
    /// the sink may have had them before. The caller keeps the refused rows, so a refusal of all is no error. Blocks.
    ///
    /// # Errors
    /// The sink is down or its settings are invalid. Some rows may have been stored.
    pub fn replay(&self, rows: &[Cdr], is_backfill: bool) -> Result<SinkSendOutcome, cdr::Error> {
        let (mut destination, began) = (self.destination().map_err(unavailable)?, Instant::now());
        if is_backfill {
            destination.prepare_backfill(rows)?;
        }
        let mut destination = AcceptedRowsFilter::new(destination);
        bisect(&mut destination, rows, self.batch_rows(), || began.elapsed() > REPLAY_STEP_TIME_BUDGET)
    }

    pub(crate) fn batch_rows(&self) -> usize {
        if self.kind == SinkType::Http { HTTP_BATCH_ROWS } else { BATCH_ROWS }
    }

    fn destination(&self) -> Result<Box<dyn Destination>, String> {
        let ca = self.authorities()?;
        if self.secret.is_some() && self.kind != SinkType::Http {
            return Err("`secret` is only for kind = \"http\"; put a password into `url`".to_owned());
        }
        Ok(match self.kind {
            SinkType::Postgres => Box::new(Postgres::new(&self.url, self.ca.as_deref(), false)?),
            SinkType::ClickHouse => Box::new(ClickHouse::new(&self.url, ca.as_ref())?),
            SinkType::Http => Box::new(HttpSink::new(&self.url, ca.as_ref(), self.secret.as_deref())?),
            #[cfg(feature = "kafka")]
            SinkType::Kafka => Box::new(crate::kafka::Kafka::new(&self.url, self.ca.as_deref())?),
            #[cfg(not(feature = "kafka"))]
            SinkType::Kafka => {
                return Err(
                    "this build has no Kafka client; install a package, or build with `--features kafka`".into()
                );
            }
        })
    }

    /// Creates a store that queries the sink's database. Its first request builds the search index.
    ///
    /// # Errors
    /// As [`Self::open`], or the sink is not a database.
    pub fn open_store(&self, members: MemberNamesFn) -> Result<SqlStore, String> {
        let ca = self.authorities()?;
        match self.kind {
            SinkType::Postgres => {
                Ok(SqlStore::new(Arc::new(Postgres::new(&self.url, self.ca.as_deref(), true)?), members))
            }
            SinkType::ClickHouse => Ok(SqlStore::new(Arc::new(ClickHouse::new(&self.url, ca.as_ref())?), members)),
            SinkType::Kafka | SinkType::Http => Err("only a postgres or clickhouse sink can be searched".to_owned()),
        }
    }

    fn authorities(&self) -> Result<Option<CaCertificates>, String> {
        self.ca.as_deref().map(|path| read_authorities("ca", path)).transpose()
    }
}

/// Checks a node's sinks, and the name of the one that answers searches, without connecting.
///
/// # Errors
/// The key of node.toml, and what is wrong with it.
pub fn check(sinks: &[SinkConfig], searched: Option<&str>) -> Result<(), (&'static str, String)> {
    if sinks.len() > MAX_SINKS {
        return Err(("records.sink", format!("a node has at most {MAX_SINKS} sinks")));
    }
    for (index, sink) in sinks.iter().enumerate() {
        let name = sink.name();
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        let checked = if !(1..=MAX_SINK_NAME_BYTES).contains(&name.len()) || !name.bytes().all(is_allowed) {
            Err(format!("`name` must be 1 to {MAX_SINK_NAME_BYTES} letters, digits, `-` or `_`"))
        } else if name == cdr_log::EMBEDDED_STORE_SINK_NAME || sinks[..index].iter().any(|other| other.name() == name) {
            Err(format!("the name `{name}` is taken; give the sink another `name`"))
        } else {
            sink.open().map(drop)
        };
        checked.map_err(|what| ("records.sink", format!("sink {} ({}): {what}", index + 1, sink.kind.name())))?;
    }
    let is_database = |sink: &&SinkConfig| matches!(sink.kind, SinkType::Postgres | SinkType::ClickHouse);
    match searched.filter(|name| !sinks.iter().filter(is_database).any(|sink| sink.name() == *name)) {
        Some(name) => {
            Err(("records.search_sink", format!("no postgres or clickhouse [[records.sink]] is named `{name}`")))
        }
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sink(kind: SinkType, url: &str) -> SinkConfig {
        SinkConfig { kind, url: url.to_owned(), name: None, secret: None, ca: None }
    }

    #[test]
    fn invalid_settings_are_explained_without_showing_the_password() {
        let good = sink(SinkType::Postgres, "postgres://tandem:hunter2@db.example/cdr?sslmode=verify-full");
        assert_eq!(check(std::slice::from_ref(&good), Some("postgres")), Ok(()));
        assert!(!format!("{good:?}").contains("hunter2"));
        for (sinks, searched, expected) in [
            (vec![good.clone(), good.clone()], None, "is taken"),
            (vec![good.clone()], Some("other"), "is named `other`"),
            (vec![SinkConfig { name: Some("../x".to_owned()), ..good.clone() }], None, "letters, digits"),
            (vec![SinkConfig { ca: Some("/nonexistent".into()), ..good }], None, "`ca` /nonexistent"),
            (vec![sink(SinkType::Postgres, "postgres://tandem:hunter2@db.example:x/cdr")], None, "postgres://USER"),
            (vec![sink(SinkType::ClickHouse, "tcp://tandem:hunter2@db.example:9000")], None, "http:// or https://"),
            (vec![sink(SinkType::Postgres, "postgres://u:hunter2@db.example/?sslmode=verify-ca")], None, "public CA"),
            (vec![sink(SinkType::Postgres, "postgres://u:hunter2@db.example/?sslcert=/a")], None, "`sslkey`"),
            (vec![sink(SinkType::Postgres, "postgres://u:hunter2@db.example/?sslrootcert=/")], None, "regular file"),
            (
                vec![sink(SinkType::Postgres, "postgres://u:hunter2@db.example/?sslpassword=hunter2")],
                None,
                "`sslpassword`",
            ),
            (
                vec![sink(SinkType::Postgres, "postgres://u:hunter2@db.example/?gssencmode=require")],
                None,
                "can only be",
            ),
            (vec![sink(SinkType::ClickHouse, "http://u:hunter2@db.example/?wait_for_async_insert=0")], None, "remove"),
            (vec![sink(SinkType::Http, "https://tandem:hunter2@billing.example/")], None, "whsec_"),
        ] {
            let (_, what) = check(&sinks, searched).expect_err(expected);
            assert!(what.contains(expected) && !what.contains("hunter2"), "{what}");
        }
    }
}
