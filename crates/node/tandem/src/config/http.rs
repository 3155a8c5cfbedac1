//! `[http]`: console, API, metrics and health.

use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The HTTP listener.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct HttpConfig {
    /// Listen address for the API, metrics and health checks.
    /// Type: address. Default: `"127.0.0.1:8060"`.
    pub listen: SocketAddr,
    /// API bearer tokens, each at least 16 characters long, with their [scopes](tokens.md#roles-and-scopes) and an
    /// optional `name` for the audit trail. Required unless `listen` is a loopback address.
    /// Type: list of `{ name = "…", token = "…", scopes = ["…"] }`. Default: `[]`.
    pub tokens: Vec<ApiTokenConfig>,
    /// Serve HTTPS instead of HTTP.
    /// Type: [table](#httptls). Default: none.
    pub tls: Option<HttpTlsConfig>,
    /// [Reverse proxies](../deploy/reverse-proxy.md#other-proxies) whose `X-Forwarded-For` names the client, on both
    /// listeners.
    /// Type: list of networks. Default: `[]`.
    pub trusted_proxies: Vec<super::networks::CidrBlock>,
    /// A second listener, for customers only.
    /// Type: [table](#httpportal). Default: none.
    pub portal: Option<PortalConfig>,
    /// Single sign-on for staff.
    /// Type: [table](#httpoidc). Default: none.
    pub oidc: Option<console::OidcOptions>,
}

/// The `[http.portal]` section.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PortalConfig {
    /// Listen address.
    /// Type: address. Default: required.
    pub listen: SocketAddr,
    /// The address that customers open. Their invitations from this node link to it.
    /// Type: URL without a path. Default: none.
    pub url: Option<String>,
    /// Serve HTTPS instead of HTTP. `[http.tls]` does not apply here.
    /// Type: [table](#httpportaltls). Default: none.
    pub tls: Option<HttpTlsConfig>,
}

/// The `[http.tls]` section: the certificate and key for HTTPS.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HttpTlsConfig {
    /// The certificate followed by any intermediate certificates.
    /// Type: path, PEM. Default: required.
    pub cert: PathBuf,
    /// The certificate's private key.
    /// Type: path, PEM. Default: required.
    pub key: PathBuf,
}

/// A bearer token.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApiTokenConfig {
    /// The token's name in the audit trail.
    pub name: Option<String>,
    /// The secret.
    pub token: String,
    /// The token's permissions: `read`, `records`, `recordings`, `tables`, `secrets`, `calls`, `metrics`, `cluster`,
    /// `accounts`, `tokens` or `admin`.
    pub scopes: Vec<String>,
}

/// Never shows the secret.
impl std::fmt::Debug for ApiTokenConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token({})", self.scopes.join(","))
    }
}

impl Default for HttpConfig {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8060)),
            tokens: Vec::new(),
            tls: None,
            trusted_proxies: Vec::new(),
            portal: None,
            oidc: None,
        }
    }
}

impl HttpConfig {
    pub(crate) fn portal_listen(&self) -> Option<SocketAddr> {
        self.portal.as_ref().map(|portal| portal.listen)
    }

    pub(crate) fn portal_url(&self) -> Option<&str> {
        self.portal.as_ref()?.url.as_deref()
    }

    pub(crate) fn portal_tls(&self) -> Option<&HttpTlsConfig> {
        self.portal.as_ref()?.tls.as_ref()
    }

    pub(super) fn check(&self) -> Result<(), (&'static str, String)> {
        if self.tokens.is_empty() && !self.listen.ip().is_loopback() {
            let text = format!(
                "{} is not loopback, so tokens are needed: tokens = [{{ token = \"…\", scopes = [\"read\"] }}]",
                self.listen
            );
            return Err(("http.listen", text));
        }
        if self.tokens.iter().any(|token| token.token.len() < 16) {
            return Err(("http.tokens", "a token needs at least 16 characters".to_owned()));
        }
        if self.trusted_proxies.iter().any(|block| block.0.length() == 0) {
            let text = "would let every client choose its own address; list only the proxies";
            return Err(("http.trusted_proxies", text.to_owned()));
        }
        if self.portal_url().is_some_and(|url| !is_origin(url)) {
            return Err((
                "http.portal.url",
                "must be a URL without a path, such as https://portal.example.com".to_owned(),
            ));
        }
        self.oidc.as_ref().map_or(Ok(()), console::OidcOptions::check)
    }
}

fn is_origin(url: &str) -> bool {
    let host =
        url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")).unwrap_or_default().trim_end_matches('/');
    !host.is_empty() && !host.contains(['/', '?', '#', '@', ' '])
}
