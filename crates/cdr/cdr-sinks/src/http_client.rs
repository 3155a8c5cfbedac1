//! The HTTP client of the ClickHouse and HTTP sinks.

use crate::batch::unavailable;
use cdr::Error;
use net::certificates::trust::CaCertificates;
use std::io::Read;
use std::time::Duration;
use ureq::http::Uri;

/// The most bytes of an error response that are kept as its reason.
const MAX_HTTP_ERROR_BODY_BYTES: u64 = 400;
const HTTP_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Posts to one server. It follows no redirect and uses no proxy, since the operator has approved only that server.
pub(crate) struct HttpClient {
    agent: ureq::Agent,
    /// The scheme, host and port, without credentials, which must not appear in errors.
    origin: String,
    /// The path and query of the configured URL.
    pub(crate) target: String,
    authorization: Option<String>,
}

/// The status and body of a response.
pub(crate) struct HttpResponse {
    pub(crate) status: u16,
    pub(crate) body: ureq::BodyReader<'static>,
}

impl HttpClient {
    /// A client whose requests take at most `timeout`.
    pub(crate) fn new(url: &str, ca: Option<&CaCertificates>, timeout: Duration) -> Result<Self, String> {
        let invalid =
            || "`url` must be a valid http:// or https:// URL; percent-encode a password's symbols".to_owned();
        let uri: Uri = url.parse().map_err(|_| invalid())?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https")).ok_or_else(invalid)?;
        let host = uri.authority().and_then(|it| it.as_str().rsplit('@').next()).ok_or_else(invalid)?;
        let config = net::http::config(timeout).timeout_connect(Some(HTTP_CONNECT_TIMEOUT));
        Ok(Self {
            agent: net::http::client(config, ca),
            origin: format!("{scheme}://{host}"),
            target: uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path())),
            authorization: net::http::basic_credentials(url),
        })
    }

    /// Posts `body` to a path and query.
    pub(crate) fn post(&self, target: &str, headers: &[(&str, String)], body: &[u8]) -> Result<HttpResponse, Error> {
        let mut request = self.agent.post(format!("{}{target}", self.origin));
        let headers = headers.iter().map(|(name, value)| (*name, value));
        for (name, value) in headers.chain(self.authorization.iter().map(|value| ("authorization", value))) {
            request = request.header(name, value);
        }
        let response = request.send(body).map_err(unavailable)?;
        Ok(HttpResponse { status: response.status().as_u16(), body: response.into_body().into_reader() })
    }
}

impl HttpResponse {
    /// Reads the start of the body. If that is all of it, the connection can be reused.
    pub(crate) fn excerpt(self) -> String {
        let mut bytes = Vec::new();
        // The status alone is a sufficient reason.
        let _ = self.body.take(MAX_HTTP_ERROR_BODY_BYTES).read_to_end(&mut bytes);
        String::from_utf8_lossy(&bytes).trim().replace(char::is_control, " ")
    }
}
