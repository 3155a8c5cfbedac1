//! The OpenID Connect client: the authorization code flow (OIDC Core §3.1) with PKCE (RFC 7636). Its requests block.

mod id_token;
mod options;
#[cfg(test)]
mod tests;

pub use options::OidcOptions;

use api::{Problem, Role};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use ureq::http::Response;

/// The timeout of each request. A sign-in takes up to four.
const OIDC_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The size limit of a response, in bytes.
const MAX_OIDC_RESPONSE_BYTES: u64 = 1 << 20;
/// How long the provider's metadata is cached. Its keys are fetched for each sign-in, so a rotation needs no delay.
const OIDC_METADATA_TTL: Duration = Duration::from_secs(300);
/// How many of the threads that render pages may wait for the provider, since any client can cause such a wait.
const MAX_OIDC_WAITING_THREADS: usize = 4;

/// A user whom the provider has authenticated.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct OidcIdentity {
    /// As [`access::logins::Login::subject`].
    pub(crate) subject: String,
    /// A valid name for a login.
    pub(crate) name: String,
    pub(crate) role: Option<Role>,
}

/// The parameters that bind one sign-in to one browser.
pub(crate) struct OidcSignInAttempt {
    pub(crate) state: String,
    nonce: String,
    verifier: String,
    redirect_uri: String,
}

impl OidcSignInAttempt {
    /// Derives them from a random secret that only the browser keeps (OIDC Core §15.5.2).
    pub(crate) fn new(secret: &str, redirect_uri: String) -> Self {
        let [state, nonce, verifier] = ["state", "nonce", "verifier"].map(|label| s256(&format!("{label} {secret}")));
        Self { state, nonce, verifier, redirect_uri }
    }
}

/// The transformation of RFC 7636 §4.2.
fn s256(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

/// OIDC Discovery §3.
#[derive(Deserialize)]
struct OidcProviderMetadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The identity provider. It is contacted only during a sign-in, so its outage affects nothing else.
pub(crate) struct IdentityProvider {
    options: OidcOptions,
    metadata: Mutex<Option<(Instant, Arc<OidcProviderMetadata>)>>,
    waiting: Semaphore,
}

impl IdentityProvider {
    pub(crate) fn new(options: OidcOptions) -> Self {
        Self { options, metadata: Mutex::default(), waiting: Semaphore::new(MAX_OIDC_WAITING_THREADS) }
    }

    /// Where the browser signs in.
    pub(crate) fn authorization_url(&self, attempt: &OidcSignInAttempt) -> Result<String, Problem> {
        let metadata = self.contact(|| self.metadata())?;
        let others = self.options.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        let scopes: Vec<&str> = std::iter::once("openid").chain(others).collect();
        let query = form_urlencoded::Serializer::new(String::new())
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.options.client_id)
            .append_pair("redirect_uri", &attempt.redirect_uri)
            .append_pair("scope", &scopes.join(" "))
            .append_pair("state", &attempt.state)
            .append_pair("nonce", &attempt.nonce)
            .append_pair("code_challenge", &s256(&attempt.verifier))
            .append_pair("code_challenge_method", "S256")
            .finish();
        let endpoint = &metadata.authorization_endpoint;
        Ok(format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' }))
    }

    /// Redeems the code with which the browser has returned.
    pub(crate) fn identify(&self, attempt: &OidcSignInAttempt, code: &str) -> Result<OidcIdentity, Problem> {
        let claims = self.contact(|| self.claims(attempt, code))?;
        self.options.identity(&claims).map_err(|why| Problem::new(403, why).hint("ask an administrator"))
    }

    /// Runs requests to the provider. Their errors are only logged, because the client is not yet known.
    fn contact<T>(&self, requests: impl FnOnce() -> Result<T, String>) -> Result<T, Problem> {
        let busy = |_| Problem::new(503, "too many people are signing in").hint("try again in a moment");
        let _permit = self.waiting.try_acquire().map_err(busy)?;
        requests().map_err(|error| {
            tracing::warn!(issuer = self.options.issuer, error, "console: single sign-on failed");
            Problem::new(503, "single sign-on has failed").hint("sign in again; the node's log has the reason")
        })
    }

    fn client() -> ureq::Agent {
        net::http::client(net::http::config(OIDC_REQUEST_TIMEOUT).accept("application/json"), None)
    }

    fn metadata(&self) -> Result<Arc<OidcProviderMetadata>, String> {
        if let Some((_, known)) = self.metadata.lock().as_ref().filter(|(since, _)| since.elapsed() < OIDC_METADATA_TTL)
        {
            return Ok(Arc::clone(known));
        }
        let url = format!("{}/.well-known/openid-configuration", self.options.issuer.trim_end_matches('/'));
        let document = read(&url, Self::client().get(&url).call())?;
        let metadata: Arc<OidcProviderMetadata> =
            serde_json::from_value(document).map_err(|error| format!("{url}: {error}"))?;
        // OIDC Discovery §4.3.
        if metadata.issuer != self.options.issuer {
            return Err(format!("the provider's issuer is `{}`; [http.oidc] issuer must equal it", metadata.issuer));
        }
        let endpoints = [&metadata.authorization_endpoint, &metadata.token_endpoint, &metadata.jwks_uri];
        if let Some(url) =
            endpoints.into_iter().chain(&metadata.userinfo_endpoint).find(|url| !self.options.may_use(url))
        {
            return Err(format!("the provider's endpoint `{url}` does not use HTTPS"));
        }
        *self.metadata.lock() = Some((Instant::now(), Arc::clone(&metadata)));
        Ok(metadata)
    }

    fn claims(&self, attempt: &OidcSignInAttempt, code: &str) -> Result<Value, String> {
        let (metadata, client) = (self.metadata()?, Self::client());
        let tokens = self.redeem(&client, &metadata, attempt, code)?;
        let token = |name: &str| tokens[name].as_str().ok_or_else(|| format!("the token response has no `{name}`"));
        let keys = read(&metadata.jwks_uri, client.get(&metadata.jwks_uri).call())?;
        let claims = id_token::verify(token("id_token")?, &keys, &self.options, &attempt.nonce, api::now())?;
        // In this flow, a provider may leave the claims of scopes out of the ID token (OIDC Core §5.4).
        let Some(url) = metadata.userinfo_endpoint.as_ref().filter(|_| !self.options.is_complete(&claims)) else {
            return Ok(claims);
        };
        let request = client.get(url).header("authorization", format!("Bearer {}", token("access_token")?));
        id_token::with_user_info(claims, read(url, request.call())?)
    }

    /// The token request (OIDC Core §3.1.3.1).
    fn redeem(
        &self,
        client: &ureq::Agent,
        metadata: &OidcProviderMetadata,
        attempt: &OidcSignInAttempt,
        code: &str,
    ) -> Result<Value, String> {
        let (mut request, id) = (client.post(&metadata.token_endpoint), self.options.client_id.as_str());
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", attempt.redirect_uri.as_str()),
            ("code_verifier", attempt.verifier.as_str()),
        ];
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        match self.options.client_secret.as_ref().map(|secret| secret.0.as_str()) {
            Some(secret) if methods.is_none_or(|all| all.iter().any(|method| method == "client_secret_basic")) => {
                // RFC 6749 §2.3.1.
                let escaped =
                    [id, secret].map(|text| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>());
                request =
                    request.header("authorization", format!("Basic {}", BASE64_STANDARD.encode(escaped.join(":"))));
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }
        read(&metadata.token_endpoint, request.send_form(form))
    }
}

/// The JSON of a successful response. An error has the provider's reason (RFC 6749 §5.2), and never a token.
fn read(url: &str, response: Result<Response<ureq::Body>, ureq::Error>) -> Result<Value, String> {
    let failed = |error: ureq::Error| format!("{url}: {error}");
    let mut response = response.map_err(failed)?;
    let body = response.body_mut().with_config().limit(MAX_OIDC_RESPONSE_BYTES).read_to_vec().map_err(failed)?;
    let json = serde_json::from_slice::<Value>(&body);
    if response.status().is_success() {
        return json.map_err(|_| format!("{url}: the response is not JSON"));
    }
    let json = json.unwrap_or_default();
    let reason = ["error", "error_description"].map(|name| json[name].as_str().unwrap_or_default()).join(" ");
    Err(format!("{url}: {} {reason:.300}", response.status()))
}
