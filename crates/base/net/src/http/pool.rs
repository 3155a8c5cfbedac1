//! The asynchronous HTTP/1.1 client of webhooks, lookups and CDR sinks. It keeps its connections open, and resolves a
//! host name only to connect.
//!
//! It follows no redirect and uses no proxy, because either would reach a server that the operator has not approved.
//! Every status is returned as a response.

use super::{USER_AGENT, basic_credentials};
use crate::certificates::trust::{CaCertificates, rustls_config};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::http::{HeaderMap, Method, Request, Uri, header};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};

/// How long an unused connection stays open.
const IDLE_CONNECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest wait for a TCP connection, which is shared among a host's addresses.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A simulation's replacement for all HTTP servers. It returns the status.
pub type SimulatedHttpServers = fn(&HttpRequest) -> u16;

static SIMULATED_HTTP_SERVERS: OnceLock<SimulatedHttpServers> = OnceLock::new();

/// Passes all later requests to `servers`. Only the first call has an effect.
pub fn simulate(servers: SimulatedHttpServers) {
    let _ = SIMULATED_HTTP_SERVERS.set(servers);
}

/// Whether [`simulate`] has been called.
#[must_use]
pub fn is_simulated() -> bool {
    SIMULATED_HTTP_SERVERS.get().is_some()
}

/// Why a request has failed. The text contains no part of the URL, which may have a password or a phone number.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The response was not complete in time.
    #[error("timeout: no response within {0:?}")]
    Timeout(Duration),
    /// The server could not be reached, or has closed the connection.
    #[error("{0}")]
    Connection(String),
    /// The response is not HTTP, or its body is too long.
    #[error("invalid response: {0}")]
    InvalidResponse(String),
    /// The URL or a header cannot be sent.
    #[error("invalid request: {0}")]
    InvalidRequest(String),
}

/// A request. `user:password@` in its URL becomes the Authorization header, unless it has one.
#[derive(Clone, Debug)]
pub struct HttpRequest {
    method: Method,
    /// An `http` or `https` URL.
    pub url: String,
    /// The headers' names and values.
    pub headers: Vec<(&'static str, String)>,
    /// The body, which is empty for GET.
    pub body: Bytes,
}

impl HttpRequest {
    /// A GET request.
    #[must_use]
    pub fn get(url: &str) -> Self {
        Self { method: Method::GET, url: url.to_owned(), headers: Vec::new(), body: Bytes::new() }
    }

    /// A POST request.
    #[must_use]
    pub fn post(url: &str, body: impl Into<Bytes>) -> Self {
        Self { method: Method::POST, url: url.to_owned(), headers: Vec::new(), body: body.into() }
    }

    /// Adds headers.
    #[must_use]
    pub fn with_headers(mut self, headers: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        self.headers.extend(headers);
        self
    }

    fn build(self) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
        let mut uri = self.url.parse::<Uri>()?.into_parts();
        let mut builder = Request::builder().method(self.method).header(header::USER_AGENT, USER_AGENT);
        let has_header = |wanted: &str| self.headers.iter().any(|(name, _)| *name == wanted);
        if let Some((_, host)) = uri.authority.as_ref().and_then(|authority| authority.as_str().rsplit_once('@')) {
            uri.authority = Some(host.parse()?);
            if !has_header("authorization")
                && let Some(credentials) = basic_credentials(&self.url)
            {
                builder = builder.header(header::AUTHORIZATION, credentials);
            }
        }
        if !has_header("accept") {
            builder = builder.header(header::ACCEPT, "*/*");
        }
        for (name, value) in self.headers {
            builder = builder.header(name, value);
        }
        builder.uri(Uri::from_parts(uri)?).body(Full::new(self.body))
    }
}

/// A response whose body has yet to be read. Its connection is reused only if the body is read to its end.
#[derive(Debug)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    headers: HeaderMap,
    /// `None` in a simulation.
    body: Option<Incoming>,
    timeout: Duration,
    deadline: Instant,
}

impl HttpResponse {
    /// The value of a header, if it is ASCII.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The next part of the body; `None` at its end.
    ///
    /// # Errors
    /// The connection has failed, or the request's time is over.
    pub async fn read_chunk(&mut self) -> Result<Option<Bytes>, HttpError> {
        let Some(body) = &mut self.body else { return Ok(None) };
        while let Some(frame) =
            timeout_at(self.deadline, body.frame()).await.map_err(|_| HttpError::Timeout(self.timeout))?
        {
            if let Ok(data) = frame.map_err(|error| classify(&error))?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// The whole body.
    ///
    /// # Errors
    /// As [`Self::read_chunk`], or the body has more than `max_bytes`.
    pub async fn read_body(&mut self, max_bytes: usize) -> Result<Vec<u8>, HttpError> {
        let mut body = Vec::new();
        while let Some(chunk) = self.read_chunk().await? {
            if body.len() + chunk.len() > max_bytes {
                return Err(HttpError::InvalidResponse(format!("its body exceeds {max_bytes} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

/// Open connections, which run on the runtime of the request that has opened them. Clones share them.
#[derive(Clone)]
pub struct HttpPool(Arc<PooledClients>);

struct PooledClients {
    timeout: Duration,
    ca: Option<CaCertificates>,
    plain: Client<HttpConnector, Full<Bytes>>,
    /// Built for the first HTTPS URL, because reading the system's CAs takes milliseconds.
    secure: OnceCell<Client<HttpsConnector<HttpConnector>, Full<Bytes>>>,
}

impl HttpPool {
    /// A pool that trusts `ca`, or else the system's and the node's private CAs. A request may take `timeout`,
    /// including its response's body.
    #[must_use]
    pub fn new(timeout: Duration, ca: Option<CaCertificates>) -> Self {
        let plain = client_builder().build(tcp_connector());
        Self(Arc::new(PooledClients { timeout, ca, plain, secure: OnceCell::new() }))
    }

    /// Sends a request, and waits for the headers of the response.
    ///
    /// # Errors
    /// There is no response.
    pub async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let timeout = self.0.timeout;
        let deadline = Instant::now() + timeout;
        if let Some(servers) = SIMULATED_HTTP_SERVERS.get() {
            return Ok(HttpResponse {
                status: servers(&request),
                headers: HeaderMap::new(),
                body: None,
                timeout,
                deadline,
            });
        }
        let request = request.build().map_err(|error| HttpError::InvalidRequest(error.to_string()))?;
        let response = if request.uri().scheme_str() == Some("https") {
            self.0.secure.get_or_try_init(|| secure_client(self.0.ca.clone())).await?.request(request)
        } else {
            self.0.plain.request(request)
        };
        let response = timeout_at(deadline, response).await.map_err(|_| HttpError::Timeout(timeout))?;
        let (head, body) = response.map_err(|error| classify(&error))?.into_parts();
        Ok(HttpResponse { status: head.status.as_u16(), headers: head.headers, body: Some(body), timeout, deadline })
    }
}

fn client_builder() -> hyper_util::client::legacy::Builder {
    let mut builder = Client::builder(TokioExecutor::new());
    builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_CONNECTION_TIMEOUT);
    builder
}

fn tcp_connector() -> HttpConnector {
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_TIMEOUT));
    connector
}

async fn secure_client(
    ca: Option<CaCertificates>,
) -> Result<Client<HttpsConnector<HttpConnector>, Full<Bytes>>, HttpError> {
    let config = tokio::task::spawn_blocking(move || rustls_config(ca.as_ref())).await;
    let config = config.map_err(|error| HttpError::Connection(error.to_string()))?;
    let mut connector = tcp_connector();
    connector.enforce_http(false);
    Ok(client_builder().build(HttpsConnector::from((connector, config))))
}

/// Names an error by its innermost cause, since the outer ones only say which layer has failed.
fn classify(error: &(dyn std::error::Error + 'static)) -> HttpError {
    let causes = || std::iter::successors(Some(error), |cause| cause.source());
    let reason = causes().last().map(ToString::to_string).unwrap_or_default();
    if causes().any(|cause| cause.downcast_ref::<hyper::Error>().is_some_and(hyper::Error::is_parse)) {
        HttpError::InvalidResponse(reason)
    } else {
        HttpError::Connection(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    /// The URL of a server that accepts one connection, and gives these responses to its requests.
    async fn serve(responses: &'static [&str]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            drop(listener);
            for response in responses {
                while !lines.next_line().await.unwrap().unwrap().is_empty() {}
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        url
    }

    async fn fetch(pool: &HttpPool, url: &str) -> Result<Vec<u8>, HttpError> {
        pool.send(HttpRequest::get(url)).await?.read_body(2).await
    }

    #[tokio::test]
    async fn requests_share_a_connection_and_a_long_body_is_refused() {
        const SHORT: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        let url = serve(&[SHORT, SHORT, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nyes"]).await;
        let pool = HttpPool::new(Duration::from_secs(30), None);
        for _ in 0..2 {
            assert_eq!(fetch(&pool, &url).await.unwrap(), b"ok");
        }
        assert!(matches!(fetch(&pool, &url).await, Err(HttpError::InvalidResponse(_))));
    }

    #[tokio::test]
    async fn timeout_covers_the_body_and_other_protocols_are_invalid() {
        let url = serve(&["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\no"]).await;
        let impatient = HttpPool::new(Duration::from_millis(50), None);
        assert!(matches!(fetch(&impatient, &url).await, Err(HttpError::Timeout(_))));
        let url = serve(&["SIP/2.0 400 Bad Request\r\n\r\n"]).await;
        let pool = HttpPool::new(Duration::from_secs(30), None);
        assert!(matches!(fetch(&pool, &url).await, Err(HttpError::InvalidResponse(_))));
    }
}
