//! Connections to PostgreSQL.

use super::error::failed;
use super::{settings, tables};
use crate::batch::unavailable;
use crate::runtime::CurrentThreadRuntime;
use crate::tls::TlsSettings;
use cdr::Error;
use parking_lot::Mutex;
use std::path::Path;
use std::time::Duration;
use tokio_postgres::config::SslNegotiation;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

const POSTGRES_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The server cancels a statement after a minute. The client gives up a little later, if the server is unreachable.
const SESSION_SETUP_SQL: &str = "SET statement_timeout = '60s'; SET idle_in_transaction_session_timeout = '60s'";
const POSTGRES_REQUEST_TIMEOUT: Duration = Duration::from_secs(70);
/// Indexing a table with existing rows takes long. TCP keepalives detect a dead server meanwhile.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
/// The most connections that stay open between requests.
const MAX_IDLE_POSTGRES_CONNECTIONS: usize = 4;

/// Opens connections on demand, and keeps a few for reuse.
pub(super) struct PostgresPool {
    config: Config,
    tls: TlsSettings,
    is_searched: bool,
    idle: Mutex<Vec<(Client, CurrentThreadRuntime)>>,
}

impl PostgresPool {
    pub(super) fn new(url: &str, ca: Option<&Path>, is_searched: bool) -> Result<Self, String> {
        let (config, tls) = settings::parse(url, ca)?;
        Ok(Self { config, tls, is_searched, idle: Mutex::default() })
    }

    /// Runs `work` on a connection to a database whose tables are up to date.
    pub(super) fn with<T>(&self, work: impl AsyncFnOnce(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
        let idle = self.idle.lock().pop();
        // The server may have restarted since the connection was last used.
        let is_alive = |(client, runtime): &(Client, CurrentThreadRuntime)| {
            runtime.run(POSTGRES_CONNECT_TIMEOUT, async { client.batch_execute("").await.map_err(failed) }).is_ok()
        };
        let (mut client, runtime) = idle.filter(is_alive).map_or_else(|| self.connect(), Ok)?;
        let result = runtime.run(POSTGRES_REQUEST_TIMEOUT, work(&mut client));
        // After a failure, a transaction may be open or a table missing.
        let mut idle = self.idle.lock();
        if result.is_ok() && idle.len() < MAX_IDLE_POSTGRES_CONNECTIONS {
            idle.push((client, runtime));
        }
        result
    }

    fn connect(&self) -> Result<(Client, CurrentThreadRuntime), Error> {
        let (runtime, mut tls) = (CurrentThreadRuntime::new()?, self.tls.load().map_err(unavailable)?);
        if self.config.get_ssl_negotiation() == SslNegotiation::Direct {
            tls.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        let connect = async {
            let (client, connection) = self.config.connect(MakeRustlsConnect::new(tls)).await.map_err(failed)?;
            // The client's requests report the connection's failure.
            tokio::spawn(connection);
            Ok(client)
        };
        // The hosts are tried in turn.
        let per_host = self.config.get_connect_timeout().copied().unwrap_or_default().min(POSTGRES_REQUEST_TIMEOUT);
        let limit = self.config.get_hosts().iter().fold(POSTGRES_CONNECT_TIMEOUT * 2, |limit, _| limit + per_host);
        let mut client = runtime.run(limit, connect).map_err(unavailable)?;
        let prepare = async {
            tables::migrate(&mut client, self.is_searched).await?;
            client.batch_execute(SESSION_SETUP_SQL).await.map_err(failed)
        };
        runtime.run(MIGRATION_TIMEOUT, prepare).map_err(unavailable)?;
        Ok((client, runtime))
    }
}
