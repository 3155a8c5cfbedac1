//! The keys that sign requests. They come only from the settings, never from the environment or a metadata service.

use crate::S3Config;
use rusty_s3::Credentials;
use serde::Deserialize;
use std::io;
use std::path::PathBuf;

/// Where the keys are.
pub(super) enum CredentialSource {
    Fixed(Credentials),
    /// The file need not exist yet, because calls must not wait for the agent that writes it.
    File(PathBuf),
}

/// The output of an AWS `credential_process`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CredentialProcessOutput {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
}

impl CredentialSource {
    /// `None` unless the settings have either both keys or a file.
    pub(super) fn of(config: &S3Config) -> Option<Self> {
        match (&config.access_key, &config.secret_key, config.session_token.as_deref(), &config.credentials_file) {
            (Some(key), Some(secret), token, None) => Some(Self::Fixed(credentials(key, secret, token))),
            (None, None, None, Some(path)) => Some(Self::File(path.clone())),
            _ => None,
        }
    }

    /// The keys at present. An error counts as an outage, since the file may be half written.
    pub(super) fn current(&self) -> io::Result<Credentials> {
        let path = match self {
            Self::Fixed(keys) => return Ok(keys.clone()),
            Self::File(path) => path,
        };
        let unusable = |what: &str| io::Error::other(format!("`credentials_file` {}: {what}", path.display()));
        let json = std::fs::read(path).map_err(|error| unusable(&error.to_string()))?;
        // The parser's message could quote a secret.
        let keys: CredentialProcessOutput = serde_json::from_slice(&json)
            .map_err(|_| unusable("must be JSON with AccessKeyId, SecretAccessKey and optionally SessionToken"))?;
        Ok(credentials(&keys.access_key_id, &keys.secret_access_key, keys.session_token.as_deref()))
    }
}

fn credentials(key: &str, secret: &str, token: Option<&str>) -> Credentials {
    token.map_or_else(|| Credentials::new(key, secret), |token| Credentials::new_with_token(key, secret, token))
}
