//! Access tokens for XOAUTH2, by client credentials (RFC 6749 §4.4) or a refresh token (§6).

use schema::Mailer;
use serde::Deserialize;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const OAUTH_REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Providers throttle token requests, so a batch of invoices shares one. A revoked token delays mail this long.
const OAUTH_TOKEN_CACHE_TTL: Duration = Duration::from_secs(300);

/// A cluster has one mailer.
static CACHED_OAUTH_TOKEN: Mutex<Option<CachedToken>> = Mutex::const_new(None);

struct CachedToken {
    mailer: Mailer,
    token: String,
    until: Instant,
}

/// RFC 6749 §5.1 and §5.2.
#[derive(Default, Deserialize)]
#[serde(default)]
struct TokenResponse {
    access_token: Option<String>,
    /// Seconds. Some endpoints of Microsoft send them as a string.
    expires_in: serde_json::Value,
    error: String,
    error_description: String,
}

/// A valid token from the endpoint `url`. An error has the provider's reason, and no secret.
pub(crate) async fn access_token(mailer: &Mailer, url: &str) -> Result<String, String> {
    let mut last = CACHED_OAUTH_TOKEN.lock().await;
    if let Some(cached) = last.as_ref().filter(|cached| cached.mailer == *mailer && Instant::now() < cached.until) {
        return Ok(cached.token.clone());
    }
    let (settings, url) = (mailer.clone(), url.to_owned());
    let (token, lifetime) = supervise::blocking(move || request_token(&settings, &url)).await?;
    let until = Instant::now() + OAUTH_TOKEN_CACHE_TTL.min(lifetime / 2);
    *last = Some(CachedToken { mailer: mailer.clone(), token: token.clone(), until });
    Ok(token)
}

fn request_token(mailer: &Mailer, url: &str) -> Result<(String, Duration), String> {
    let grant = if mailer.oauth_refresh_token.is_some() { "refresh_token" } else { "client_credentials" };
    let form = [
        ("grant_type", Some(grant)),
        ("client_id", mailer.oauth_client_id.as_deref()),
        ("client_secret", mailer.oauth_client_secret.as_deref()),
        ("scope", mailer.oauth_scope.as_deref()),
        ("refresh_token", mailer.oauth_refresh_token.as_deref()),
    ];
    let form = form.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let client = net::http::client(net::http::config(OAUTH_REQUEST_TIMEOUT), None);
    let mut response = client.post(url).send_form(form).map_err(|error| error.to_string())?;
    let body: TokenResponse = response.body_mut().read_json().unwrap_or_default();
    let seconds = body.expires_in.as_u64().or_else(|| body.expires_in.as_str()?.parse().ok());
    match body.access_token {
        Some(token) => Ok((token, seconds.map_or(OAUTH_TOKEN_CACHE_TTL, Duration::from_secs))),
        None => Err(format!("{} {} {}", response.status(), body.error, body.error_description)),
    }
}
