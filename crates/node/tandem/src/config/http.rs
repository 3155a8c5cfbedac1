//! `[http]`: console, API, metrics and health.

use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

/// The HTTP listener.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Http {
    /// The address to listen on for HTTP.
    pub listen: SocketAddr,
    /// API tokens. Empty allows everyone, which is permitted only on loopback.
    pub tokens: Vec<Token>,
    /// HTTPS in place of HTTP.
    pub tls: Option<Tls>,
}

/// The `[http.tls]` section: the certificate and key for HTTPS.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tls {
    /// The certificate, PEM.
    pub cert: PathBuf,
    /// The certificate's private key, PEM.
    pub key: PathBuf,
}

/// A bearer token.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Token {
    /// The token's name in the audit trail.
    pub name: Option<String>,
    /// The secret.
    pub token: String,
    /// The token's permissions: `read`, `records`, `recordings`, `tables`, `secrets`, `calls`, `metrics`, `cluster`,
    /// `accounts`, `tokens` or `admin`.
    pub scopes: Vec<String>,
}

/// Never shows the secret.
impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Token({})", self.scopes.join(","))
    }
}

impl Default for Http {
    fn default() -> Self {
        Self { listen: SocketAddr::from(([127, 0, 0, 1], 8060)), tokens: Vec::new(), tls: None }
    }
}

impl Http {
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
        Ok(())
    }
}
