//! `[recording]` of node.toml.

use serde::Deserialize;
use std::fmt;
use std::path::PathBuf;

/// Where a node stores recordings, and for how long.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// The directory; `recordings` in the data directory by default.
    pub directory: Option<PathBuf>,
    /// Days after which a recording is deleted; 0 for never. Unset, the cluster's setting applies.
    pub keep_days: Option<u32>,
    /// The megabytes of the directory's file system that recordings leave free.
    pub reserve_mb: u32,
    /// The bucket. With one, the directory holds only what has not been uploaded yet.
    pub s3: Option<S3Config>,
}

impl Default for Config {
    fn default() -> Self {
        Self { directory: None, keep_days: None, reserve_mb: 1024, s3: None }
    }
}

/// An S3-compatible bucket.
#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct S3Config {
    /// `https://HOST/BUCKET` or `https://BUCKET.HOST`, optionally followed by a key prefix.
    pub url: String,
    /// The region for which requests are signed.
    #[serde(default = "default_region")]
    pub region: String,
    /// The access key ID.
    pub access_key: Option<String>,
    /// The secret access key.
    pub secret_key: Option<String>,
    /// The session token of temporary keys.
    pub session_token: Option<String>,
    /// A JSON file with those three, instead. It is read for every request, so that they can be renewed.
    pub credentials_file: Option<PathBuf>,
    /// A PEM file with the CAs of the server's certificate, instead of the system's.
    pub ca: Option<PathBuf>,
}

impl S3Config {
    /// The default of `region`.
    pub const REGION: &str = "us-east-1";
}

fn default_region() -> String {
    S3Config::REGION.to_owned()
}

/// Omits the credentials, and the URL because it might hold some by mistake.
impl fmt::Debug for S3Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Config").field("region", &self.region).finish_non_exhaustive()
    }
}
