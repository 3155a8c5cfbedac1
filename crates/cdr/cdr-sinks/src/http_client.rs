//! The HTTP client of the ClickHouse and HTTP sinks.

use crate::batch::unavailable;
use cdr::Error;
use net::certificates::trust::CaCertificates;
use net::http::pool::{HttpError, HttpPool, HttpRequest};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The most bytes of an error response that are kept as its reason.
const MAX_HTTP_ERROR_BODY_BYTES: usize = 400;

/// Drives the connections of all sinks, away from the runtime that carries calls. It keeps running between batches, and
/// so notices when a server closes an idle connection.
static CONNECTION_RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).thread_name("tandem-sinks").enable_all().build()
});

/// Posts to one server, and blocks the calling thread meanwhile.
pub(crate) struct HttpClient {
    connections: HttpPool,
    /// The scheme and authority of the configured URL.
    origin: String,
    /// Its path and query.
    pub(crate) target: String,
}

/// A response whose body has yet to be read.
pub(crate) struct HttpResponse(net::http::pool::HttpResponse);

impl HttpClient {
    /// A client whose requests take at most `timeout`.
    pub(crate) fn new(url: &str, ca: Option<&CaCertificates>, timeout: Duration) -> Result<Self, String> {
        let invalid =
            || "`url` must be a valid http:// or https:// URL; percent-encode a password's symbols".to_owned();
        let uri: hyper::Uri = url.parse().map_err(|_| invalid())?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https")).ok_or_else(invalid)?;
        Ok(Self {
            connections: HttpPool::new(timeout, ca.cloned()),
            origin: format!("{scheme}://{}", uri.authority().ok_or_else(invalid)?),
            target: uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
        })
    }

    /// Posts `body` to a path and query.
    pub(crate) fn post(
        &self,
        target: &str,
        headers: Vec<(&'static str, String)>,
        body: Vec<u8>,
    ) -> Result<HttpResponse, Error> {
        let request = HttpRequest::post(&format!("{}{target}", self.origin), body).with_headers(headers);
        wait_for(self.connections.send(request)).map(HttpResponse)
    }
}

impl HttpResponse {
    pub(crate) const fn status(&self) -> u16 {
        self.0.status
    }

    /// Passes each line of the body to `on_line`, as it arrives.
    pub(crate) fn read_lines(mut self, mut on_line: impl FnMut(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        let mut line = Vec::new();
        while let Some(chunk) = wait_for(self.0.read_chunk())? {
            for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(piece);
                if line.ends_with(b"\n") {
                    on_line(&line)?;
                    line.clear();
                }
            }
        }
        if line.is_empty() { Ok(()) } else { on_line(&line) }
    }

    /// Reads the start of the body. If that is all of it, the connection can be reused.
    pub(crate) fn excerpt(mut self) -> String {
        let mut bytes = Vec::new();
        // After an error, the status alone is a sufficient reason.
        while bytes.len() < MAX_HTTP_ERROR_BODY_BYTES
            && let Ok(Some(chunk)) = wait_for(self.0.read_chunk())
        {
            bytes.extend_from_slice(&chunk);
        }
        bytes.truncate(MAX_HTTP_ERROR_BODY_BYTES);
        String::from_utf8_lossy(&bytes).trim().replace(char::is_control, " ")
    }
}

/// Blocks until a step of a request has ended, which its own timeout ensures.
fn wait_for<T>(step: impl Future<Output = Result<T, HttpError>>) -> Result<T, Error> {
    // A simulation has no connections, and must start no thread.
    let runtime =
        if net::http::pool::is_simulated() { None } else { Some(CONNECTION_RUNTIME.as_ref().map_err(unavailable)?) };
    let mut step = std::pin::pin!(step);
    let on_runtime = std::future::poll_fn(|context| {
        let _entered = runtime.map(Runtime::enter);
        step.as_mut().poll(context)
    });
    let result = supervise::wait_for(Duration::MAX, on_runtime).ok_or_else(|| unavailable("the node is stopping"))?;
    result.map_err(unavailable)
}
