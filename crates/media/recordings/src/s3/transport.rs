//! Sends signed requests, and repeats those that fail. A signed URL is a credential, so no error contains one.

use super::credentials::CredentialSource;
use super::responses::{ErrorResponse, parse};
use crate::S3Config;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use net::certificates::trust::CaCertificates;
use primitives::backoff::Backoff;
use rusty_s3::{Credentials, Method, S3Action};
use std::io::{self, ErrorKind};
use std::time::Duration;
use ureq::http::{self, Request};

/// The most requests at the same time.
pub(crate) const MAX_CONCURRENT_S3_REQUESTS: usize = 64;
/// How long a signature is valid. S3 tolerates the same difference between clocks.
const S3_SIGNATURE_VALIDITY: Duration = Duration::from_secs(15 * 60);
const S3_RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// How long a request is tried.
#[derive(Clone, Copy)]
pub(crate) struct RetryPolicy {
    attempts: u32,
    /// The limits for one attempt, and for all of them.
    each: Duration,
    total: Duration,
}

impl RetryPolicy {
    /// For audio that exists only in memory meanwhile, and can go to the disks instead.
    pub(crate) const LIVE: Self = Self { attempts: 3, each: Duration::from_secs(2), total: Duration::from_secs(2) };
    /// For downloads and deletions of recordings.
    pub(crate) const STANDARD: Self =
        Self { attempts: 6, each: Duration::from_secs(10), total: Duration::from_secs(20) };
    /// One failed request of thousands would fail a whole backup.
    pub(crate) const BACKUP: Self =
        Self { attempts: 8, each: Duration::from_secs(60), total: Duration::from_secs(180) };
}

/// Whether the server was unreachable, overloaded or broken. Any other error would recur if the request were repeated.
pub(crate) fn is_outage(error: &io::Error) -> bool {
    error.kind() == ErrorKind::Other
}

/// Signs an action with its body.
pub(super) fn signed<'a, 'b, A: S3Action<'a>>(mut action: A, body: &'b [u8]) -> http::Result<Request<&'b [u8]>> {
    let mut request = Request::builder().method(A::METHOD.to_str());
    if matches!(A::METHOD, Method::Put | Method::Post) {
        // Object Lock requires it even for an empty body. It also binds the body to the signature.
        let checksum = BASE64_STANDARD.encode(Md5::digest(body));
        request = request.header("content-md5", &checksum);
        action.headers_mut().insert("content-md5", checksum);
    }
    request.uri(action.sign(S3_SIGNATURE_VALIDITY).as_str()).body(body)
}

/// The connections to a server, and the keys for it.
pub(super) struct S3Transport {
    agent: ureq::Agent,
    keys: CredentialSource,
}

impl S3Transport {
    pub(super) fn new(config: &S3Config) -> Result<Self, (&'static str, String)> {
        let keys = CredentialSource::of(config).ok_or_else(|| {
            let what = "write either `access_key` and `secret_key`, with any `session_token`, or `credentials_file`";
            ("recording.s3.access_key", what.to_owned())
        })?;
        let read = |path: &std::path::PathBuf| {
            let read = std::fs::read(path).map_err(|error| error.to_string());
            let authorities = read.and_then(|pem| CaCertificates::from_pem(&pem));
            authorities.map_err(|error| ("recording.s3.ca", format!("{}: {error}", path.display())))
        };
        let ca = config.ca.as_ref().map(read).transpose()?;
        let agent = net::http::config(RetryPolicy::STANDARD.each)
            .max_idle_connections(MAX_CONCURRENT_S3_REQUESTS)
            .max_idle_connections_per_host(MAX_CONCURRENT_S3_REQUESTS);
        Ok(Self { agent: net::http::client(agent, ca.as_ref()), keys })
    }

    /// Sends an idempotent request, signed again for each attempt, and `read`s the body of a successful response.
    pub(super) fn send<'b, T>(
        &self,
        RetryPolicy { mut attempts, each, total }: RetryPolicy,
        request: impl Fn(&Credentials) -> http::Result<Request<&'b [u8]>>,
        read: impl Fn(Vec<u8>) -> io::Result<T>,
    ) -> io::Result<T> {
        let began = supervise::now().mono;
        let (mut backoff, mut left) = (S3_RETRY_BACKOFF.with_jitter(began.as_micros()), total);
        loop {
            let request = self.keys.current().and_then(|keys| request(&keys).map_err(io::Error::other));
            let result = request.and_then(|request| self.attempt(request, each.min(left))).and_then(&read);
            let pause = backoff.next_delay();
            (attempts, left) = (attempts - 1, total.saturating_sub(supervise::now().mono.since(began) + pause));
            if attempts == 0 || left.is_zero() || !result.as_ref().is_err_and(is_outage) {
                return result;
            }
            supervise::wait_for(pause, std::future::pending::<()>());
        }
    }

    fn attempt(&self, request: Request<&[u8]>, timeout: Duration) -> io::Result<Vec<u8>> {
        let without_query = |error: ureq::Error| io::Error::other(error.to_string().split('?').next().unwrap_or(""));
        let request = self.agent.configure_request(request).timeout_global(Some(timeout)).build();
        let mut response = self.agent.run(request).map_err(without_query)?;
        let body = response.body_mut().read_to_vec().map_err(without_query)?;
        if response.status().is_success() {
            return Ok(body);
        }
        // A proxy may answer with a page that is not XML.
        Err(parse::<ErrorResponse>(&body).unwrap_or_default().into_error(response.status().as_u16()))
    }
}
