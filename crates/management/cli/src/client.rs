//! The client commands, which use a running node's HTTP API.

pub(crate) mod accounts;
pub(crate) mod actors;
mod arguments;
pub(crate) mod backup;
pub(crate) mod backup_jobs;
pub(crate) mod bans;
pub(crate) mod bundle;
pub(crate) mod cdr;
mod cdr_files;
pub(crate) mod cluster;
mod confirm;
mod connect_error;
mod csv_table;
pub(crate) mod decks;
pub(crate) mod deliveries;
pub(crate) mod drain;
mod export_header;
mod failover;
pub(crate) mod fraud;
pub(crate) mod imports;
pub(crate) mod invoices;
pub(crate) mod ladder;
pub(crate) mod lists;
pub(crate) mod logins;
pub(crate) mod mail;
mod progress_bar;
pub(crate) mod resolve;

/// Prints the warnings in the headers of a response, but not again for each page of a list.
fn print_warnings(response: &ureq::http::Response<ureq::Body>) {
    static PRINTED_WARNINGS: std::sync::Mutex<std::collections::BTreeSet<String>> =
        std::sync::Mutex::new(std::collections::BTreeSet::new());
    for warning in response.headers().get_all("x-tandem-warning").iter().filter_map(|value| value.to_str().ok()) {
        if PRINTED_WARNINGS.lock().is_ok_and(|mut printed| printed.insert(warning.to_owned())) {
            crate::output::remark(&format!("warning: {warning}"));
        }
    }
}

#[cfg(test)]
pub(crate) mod mock;
pub(crate) mod numbers;
pub(crate) mod operations;
pub(crate) mod ports;
pub(crate) mod products;
pub(crate) mod profiles;
pub(crate) mod prometheus;
pub(crate) mod reconcile;
pub(crate) mod register_trace;
pub(crate) mod rejections;
pub(crate) mod report;
pub(crate) mod route;
pub(crate) mod schedule;
pub(crate) mod sinks;
mod statements;
mod states;
pub(crate) mod tables;
mod test_call;
mod text_table;
mod time_input;
pub(crate) mod tokens;

use anyhow::{Context as _, bail};
pub use arguments::{ClientArgs, ClientConfig};
use net::certificates::trust::CaCertificates;
use serde_json::Value;
use std::time::Duration;

/// Upload timeout, matching the node's limit for imports.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(920);

/// Body size from which `Expect: 100-continue` is sent.
const EXPECT_CONTINUE_BYTES: usize = 1 << 20;

/// How long a command runs before it checks whether it is waiting for its node to start.
const NODE_STARTUP_CHECK_DELAY: Duration = Duration::from_secs(5);

/// An API client for one node, with the output format.
#[derive(Clone)]
pub struct Client {
    agent: ureq::Agent,
    base: String,
    token: Option<String>,
    /// Why `base` may be the wrong node, for the error if nothing answers there.
    doubt: Option<String>,
    /// The CA certificates that it trusts, as they were read.
    ca_pem: Option<String>,
    /// Print JSON instead of text.
    pub json: bool,
}

impl Client {
    /// A client for the node at `base`, such as `http://127.0.0.1:8060`. With `https://`, the certificate must be
    /// signed by one of these CAs, or else by a system CA.
    #[must_use]
    pub fn new(base: &str, authorities: Option<&CaCertificates>, token: Option<&str>, json: bool) -> Self {
        // A token from a file or secret may have a trailing newline.
        let token = token.map(|token| token.trim().to_owned());
        Self { token, json, ..Self::reach(base, authorities, Duration::from_secs(600)) }
    }

    /// A client without a token for quick queries, with timeout `timeout`.
    #[must_use]
    pub fn with_timeout(base: &str, timeout: Duration) -> Self {
        Self::reach(base, None, timeout)
    }

    fn reach(base: &str, authorities: Option<&CaCertificates>, timeout: Duration) -> Self {
        // A reverse proxy may redirect, also from HTTP to HTTPS. The token is not sent to the new location.
        let config = net::http::config(timeout)
            .user_agent(api::CLI_USER_AGENT)
            .timeout_connect(Some(timeout.min(Duration::from_secs(5))))
            .max_redirects(10);
        let base = base.trim_end_matches('/').to_owned();
        Self {
            agent: net::http::client(config, authorities),
            base,
            token: None,
            doubt: None,
            ca_pem: None,
            json: false,
        }
    }

    /// A starting node holds requests until it has joined its cluster, which may be never. Says so if that takes long.
    fn explain_slow_start(&self) {
        let Self { agent, base, .. } = self.clone();
        std::thread::spawn(move || {
            std::thread::sleep(NODE_STARTUP_CHECK_DELAY);
            let readiness = agent.get(format!("{base}/readyz")).call().and_then(|it| it.into_body().read_to_string());
            if readiness.is_ok_and(|text| text.contains("the node is starting")) {
                crate::output::remark(&format!(
                    "waiting for {base}, which is still starting; check its log, and that the other nodes are running"
                ));
            }
        });
    }

    /// Reads a resource below `/api/v1/`.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the request.
    pub fn get(&self, path: &str) -> anyhow::Result<Value> {
        self.get_within(path, None)
    }

    /// Like [`Client::get`], optionally with another timeout.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub fn get_within(&self, path: &str, timeout: Option<Duration>) -> anyhow::Result<Value> {
        let mut request = self.agent.get(self.url(path));
        if timeout.is_some() {
            request = request.config().timeout_global(timeout).build();
        }
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let response = request.call();
        response.iter().for_each(print_warnings);
        self.read(response)
    }

    /// With `--json`, prints the node's response as it is, with any fields of a newer release, and returns `None`.
    pub(crate) fn unless_json<T: serde::de::DeserializeOwned>(&self, response: &Value) -> anyhow::Result<Option<T>> {
        if self.json {
            crate::output::print_line(&response.to_string());
            return Ok(None);
        }
        parse(response).map(Some)
    }

    /// Reads a text resource and one response header, which is empty if absent.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the request.
    pub(crate) fn get_text(&self, path: &str, header: &str) -> anyhow::Result<(String, String)> {
        let mut request = self.agent.get(self.url(path));
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let mut response = request.call().map_err(|error| self.silent(&error))?;
        let text = response.body_mut().with_config().limit(1 << 30).read_to_string()?;
        let beside = response.headers().get(header).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let beside = beside.to_owned();
        if response.status().is_success() {
            Ok((text, beside))
        } else {
            Err(refusal(response.status().as_u16(), &text))
        }
    }

    /// Sends `body` with PUT or POST, and prints the warnings in the response's headers.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the request.
    pub fn send(&self, method: &str, path: &str, body: &Value) -> anyhow::Result<Value> {
        let url = self.url(path);
        let mut request = if method == "PUT" { self.agent.put(url) } else { self.agent.post(url) };
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let text = body.to_string();
        let mut request = request.header("content-type", "application/json");
        if text.len() >= EXPECT_CONTINUE_BYTES {
            // Avoid sending a body that the node rejects by its length alone.
            request = request.header("expect", "100-continue");
            // For a large body, do not time out before the node does.
            request = request.config().timeout_global(Some(UPLOAD_TIMEOUT)).build();
        }
        let response = progress_bar::while_waiting(|| request.send(text));
        response.iter().for_each(print_warnings);
        self.read(response)
    }

    /// Ends or removes a resource.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the request.
    pub(crate) fn delete(&self, path: &str) -> anyhow::Result<()> {
        let mut request = self.agent.delete(self.url(path));
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let mut response = request.call().map_err(|error| self.silent(&error))?;
        let text = response.body_mut().with_config().limit(1 << 20).read_to_string()?;
        if response.status().is_success() { Ok(()) } else { Err(refusal(response.status().as_u16(), &text)) }
    }

    /// Streams a potentially large resource.
    ///
    /// # Errors
    /// Fails if the node is unreachable or rejects the request.
    pub(crate) fn download(&self, path: &str) -> anyhow::Result<impl std::io::Read + use<>> {
        let mut request = self.agent.get(self.url(path));
        if let Some(token) = &self.token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let request = request.config().timeout_global(Some(UPLOAD_TIMEOUT)).build();
        let mut response = request.call().map_err(|error| self.silent(&error))?;
        if !response.status().is_success() {
            let text = response.body_mut().with_config().limit(1 << 20).read_to_string()?;
            return Err(refusal(response.status().as_u16(), &text));
        }
        Ok(response.into_body().into_with_config().limit(u64::MAX).reader())
    }

    /// Streams a file of this content type with POST. A rejection based on the headers arrives before the body is sent.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or the node is unreachable or rejects the request.
    pub(crate) fn upload(&self, path: &str, kind: &str, mut file: impl std::io::Read) -> anyhow::Result<Value> {
        let request = self.agent.post(self.url(path)).header("content-type", kind).header("expect", "100-continue");
        let request = match &self.token {
            Some(token) => request.header("authorization", format!("Bearer {token}")),
            None => request,
        };
        let request = request.config().timeout_global(Some(UPLOAD_TIMEOUT)).build();
        self.read(request.send(ureq::SendBody::from_reader(&mut file)))
    }

    fn url(&self, path: &str) -> String {
        format!("{}/api/v1/{path}", self.base)
    }

    fn silent(&self, error: &ureq::Error) -> anyhow::Error {
        let why = connect_error::why(&self.base, error);
        UnreachableError(self.doubt.iter().fold(why, |why, doubt| format!("{why}. {doubt}"))).into()
    }

    fn read(&self, sent: Result<ureq::http::Response<ureq::Body>, ureq::Error>) -> anyhow::Result<Value> {
        let mut response = sent.map_err(|error| self.silent(&error))?;
        let text = response.body_mut().with_config().limit(1 << 30).read_to_string();
        let text = text.map_err(|error| self.silent(&error))?;
        if !response.status().is_success() {
            return Err(refusal(response.status().as_u16(), &text));
        }
        serde_json::from_str(&text)
            .with_context(|| format!("{}: the response is not JSON; check that this is a Tandem node", self.base))
    }
}

/// An error response from a node, one line per problem.
#[derive(Debug)]
struct ResponseError {
    status: u16,
    text: String,
    /// The response, if it is JSON.
    body: Option<Value>,
}

impl std::fmt::Display for ResponseError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for ResponseError {}

/// Whether the error is a 5xx, such as no quorum, rather than invalid input.
pub fn is_fault_of_node(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|cause| cause.downcast_ref::<ResponseError>()).any(|refused| refused.status >= 500)
}

/// The error as a JSON object in the API's format: the node's response, or else one made from the message.
#[must_use]
pub fn error_as_json(error: &anyhow::Error) -> Value {
    let response = error.chain().find_map(|cause| cause.downcast_ref::<ResponseError>()?.body.clone());
    let code = if is_unreachable(error) { api::Code::Unavailable } else { api::Code::BadRequest };
    response.unwrap_or_else(|| serde_json::json!({ "code": code, "error": format!("{error:#}") }))
}

/// A request that got no complete response.
#[derive(Debug)]
struct UnreachableError(String);

impl std::fmt::Display for UnreachableError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for UnreachableError {}

/// Whether the node sent no complete response.
pub fn is_unreachable(error: &anyhow::Error) -> bool {
    error.is::<UnreachableError>()
}

/// Whether the error is a 422: the node has read the request and rejects its content.
fn is_invalid(error: &anyhow::Error) -> bool {
    error.downcast_ref::<ResponseError>().is_some_and(|refused| refused.status == 422)
}

/// Builds an error from the `error`, `where` and `hint` fields of a JSON response.
pub fn refusal(status: u16, text: &str) -> anyhow::Error {
    let body = serde_json::from_str::<Value>(text).ok();
    let text = match &body {
        Some(value) => {
            let more = value.get("more").and_then(Value::as_array).cloned().unwrap_or_default();
            std::iter::once(value).chain(&more).map(problem).collect::<Vec<_>>().join("\n")
        }
        None => format!("the node answered {status}"),
    };
    // The node's message is worded for API clients, so add a CLI hint.
    let text = if status == 401 { format!("{text}; pass a token with --token or TANDEM_TOKEN") } else { text };
    ResponseError { status, text, body }.into()
}

fn problem(value: &Value) -> String {
    let part = |name: &str| value.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
    let mut line = String::new();
    if let Some(place) = part("where") {
        line.push_str(place);
        line.push_str(": ");
    }
    line.push_str(part("error").unwrap_or("refused"));
    if let Some(hint) = part("mend") {
        line.push_str("; ");
        line.push_str(hint);
    }
    line
}

/// Percent-encodes a query value (RFC 3986 §2.1).
#[must_use]
pub(crate) fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~') {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

/// Joins the parameters that have a value.
fn query_string<'p>(parameters: impl IntoIterator<Item = (&'p str, Option<&'p str>)>) -> String {
    let pairs = parameters.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", escape(value?))));
    pairs.collect::<Vec<_>>().join("&")
}

/// The author name for the revision history.
pub(crate) fn who() -> String {
    // Cron and containers may set only one of these variables, or none.
    let named =
        ["USER", "LOGNAME"].into_iter().find_map(|name| std::env::var(name).ok().filter(|name| !name.is_empty()));
    named.unwrap_or_else(|| "unknown".to_owned())
}

/// The rows of a listing: the array itself, or the array under `name`.
///
/// # Errors
/// Fails if the answer holds no such array.
pub fn rows(value: Value, name: &str) -> anyhow::Result<Vec<Value>> {
    match value {
        Value::Array(rows) => Ok(rows),
        Value::Object(mut object) => match object.remove(name) {
            Some(Value::Array(rows)) => Ok(rows),
            Some(_) | None => bail!("the node's answer has no list of {name}"),
        },
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            bail!("the node's answer has no list of {name}")
        }
    }
}

/// Reads a response, or a row of one, as its API type.
pub(crate) fn parse<T: serde::de::DeserializeOwned>(json: &Value) -> anyhow::Result<T> {
    serde_json::from_value(json.clone()).context("failed to parse the node's response")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_failure_is_distinguished_from_invalid_input() {
        let text = r#"{"error":"no quorum answers","mend":"try again","more":[{"error":"x","where":"a.toml:3"}]}"#;
        let error = refusal(503, text);
        assert_eq!(error.to_string(), "no quorum answers; try again\na.toml:3: x");
        assert!(is_fault_of_node(&error));
        assert!(is_fault_of_node(&refusal(503, text).context("while applying")));
        assert!(!is_fault_of_node(&refusal(422, text)));
        assert!(!is_fault_of_node(&anyhow::anyhow!("no such file")));
        assert_eq!(refusal(500, "<html>").to_string(), "the node answered 500");
        let token = r#"{"error":"no token","mend":"send `Authorization: Bearer TOKEN`"}"#;
        assert!(refusal(401, token).to_string().ends_with("with --token or TANDEM_TOKEN"));
    }
}
