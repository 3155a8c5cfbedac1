//! `[recording]` of node.toml.

use serde::Deserialize;
use std::fmt;
use std::path::PathBuf;

/// Where a node stores recordings, and for how long.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Directory for recordings, instead of `data_dir/recordings`.
    /// Type: path. Default: none.
    pub directory: Option<PathBuf>,
    /// Days after which a recording is deleted; `0` for never.
    /// Type: number. Default: [the cluster's](../operate/retention.md), or 90.
    pub keep_days: Option<u32>,
    /// Megabytes of the directory's file system that recordings leave free.
    /// Type: number. Default: `1024`.
    pub reserve_mb: u32,
    /// The [bucket](#recordings3).
    /// Type: table. Default: none.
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
    /// Type: URL. Default: required.
    pub url: String,
    /// The bucket's region.
    /// Type: text. Default: `"us-east-1"`.
    #[serde(default = "default_region")]
    pub region: String,
    /// Access key ID.
    /// Type: text. Default: none.
    pub access_key: Option<String>,
    /// Secret access key.
    /// Type: text. Default: none.
    pub secret_key: Option<String>,
    /// Session token, if the keys are temporary.
    /// Type: text. Default: none.
    pub session_token: Option<String>,
    /// JSON file with [renewable keys](../deploy/s3.md#keys), instead of the three settings above.
    /// Type: path. Default: none.
    pub credentials_file: Option<PathBuf>,
    /// PEM file with the CAs of the server's certificate, instead of the system's.
    /// Type: path. Default: none.
    pub ca: Option<PathBuf>,
}

impl S3Config {
    /// The default of `region`.
    pub const DEFAULT_REGION: &str = "us-east-1";
}

fn default_region() -> String {
    S3Config::DEFAULT_REGION.to_owned()
}

/// Omits the credentials, and the URL because it might hold some by mistake.
impl fmt::Debug for S3Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Config").field("region", &self.region).finish_non_exhaustive()
    }
}
