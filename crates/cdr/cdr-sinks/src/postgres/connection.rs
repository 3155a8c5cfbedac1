//! Connections to PostgreSQL.

use super::error::failed;
use super::tables;
use crate::batch::unavailable;
use crate::runtime::Runtime;
use cdr::Error;
use net::certificates::trust::{self, Authorities};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::time::Duration;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The server cancels a statement after a minute. The client gives up a little later, if the server is unreachable.
const SESSION: &str = "SET statement_timeout = '60s'; SET idle_in_transaction_session_timeout = '60s'";
const TIMEOUT: Duration = Duration::from_secs(70);
/// Indexing a table with existing rows takes long. TCP keepalives detect a dead server meanwhile.
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
const KEEPALIVE: Duration = Duration::from_secs(30);
/// The most connections that stay open between requests.
const IDLE: usize = 4;

/// Opens connections on demand, and keeps a few for reuse.
pub(super) struct Pool {
    config: Config,
    tls: MakeRustlsConnect,
    is_searched: bool,
    idle: Mutex<Vec<(Client, Runtime)>>,
}

impl Pool {
    pub(super) fn new(url: &str, ca: Option<&Authorities>, is_searched: bool) -> Result<Self, String> {
        // The client does not know libpq's name for what it always does with TLS.
        let parsed = url.replace("sslmode=verify-full", "sslmode=require").parse::<Config>();
        let mut config = parsed.ok().filter(|config| !config.get_hosts().is_empty()).ok_or(
            "`url` must be postgres://USER:PASSWORD@HOST:PORT/DATABASE, optionally with ?sslmode=require or \
             ?sslmode=disable; percent-encode a password's symbols",
        )?;
        if config.get_ssl_mode() == SslMode::Prefer {
            let is_plain = ca.is_none() && config.get_hosts().iter().all(is_local);
            config.ssl_mode(if is_plain { SslMode::Disable } else { SslMode::Require });
        }
        config.application_name("tandem").connect_timeout(CONNECT_TIMEOUT / 2).keepalives_idle(KEEPALIVE);
        Ok(Self { config, tls: MakeRustlsConnect::new(trust::rustls_config(ca)), is_searched, idle: Mutex::default() })
    }

    /// Runs `work` on a connection to a database whose tables are up to date.
    pub(super) fn with<T>(&self, work: impl AsyncFnOnce(&mut Client) -> Result<T, Error>) -> Result<T, Error> {
        let idle = self.idle.lock().pop();
        // The server may have restarted since the connection was last used.
        let is_alive = |(client, runtime): &(Client, Runtime)| {
            runtime.run(CONNECT_TIMEOUT, async { client.batch_execute("").await.map_err(failed) }).is_ok()
        };
        let (mut client, runtime) = idle.filter(is_alive).map_or_else(|| self.connect(), Ok)?;
        let result = runtime.run(TIMEOUT, work(&mut client));
        // After a failure, a transaction may be open or a table missing.
        let mut idle = self.idle.lock();
        if result.is_ok() && idle.len() < IDLE {
            idle.push((client, runtime));
        }
        result
    }

    fn connect(&self) -> Result<(Client, Runtime), Error> {
        let runtime = Runtime::new()?;
        let connect = async {
            let (client, connection) = self.config.connect(self.tls.clone()).await.map_err(failed)?;
            // The client's requests report the connection's failure.
            tokio::spawn(connection);
            Ok(client)
        };
        let mut client = runtime.run(CONNECT_TIMEOUT * 2, connect).map_err(unavailable)?;
        let prepare = async {
            tables::migrate(&mut client, self.is_searched).await?;
            client.batch_execute(SESSION).await.map_err(failed)
        };
        runtime.run(MIGRATION_TIMEOUT, prepare).map_err(unavailable)?;
        Ok((client, runtime))
    }
}

fn is_local(host: &Host) -> bool {
    match host {
        Host::Tcp(name) => name == "localhost" || name.parse().is_ok_and(|address: IpAddr| address.is_loopback()),
        Host::Unix(_) => true,
    }
}
