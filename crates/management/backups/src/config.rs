//! `[backup]` of node.toml.

use crate::destination::Destination;
use recordings::{Bucket, S3Config};
use serde::Deserialize;
use std::path::PathBuf;

/// Where and how often a node backs up its cluster.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// The destination, as an absolute path.
    /// Type: path. Default: none.
    pub directory: Option<PathBuf>,
    /// A [bucket](#backups3), instead of `directory`.
    /// Type: table. Default: none.
    pub s3: Option<S3Config>,
    /// Whole hours between two backups; `0` for backups on request only.
    /// Type: number. Default: `24`.
    pub every_hours: u32,
    /// How many backups are kept, from 1 to 1,000.
    /// Type: number. Default: `30`.
    pub keep: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self { directory: None, s3: None, every_hours: 24, keep: 30 }
    }
}

impl Config {
    /// Checks the settings, and returns their destination without touching it.
    ///
    /// # Errors
    /// The key of node.toml, and what is wrong with it.
    pub fn destination(&self) -> Result<Destination, (&'static str, String)> {
        if !(1..=1000).contains(&self.keep) {
            return Err(("backup.keep", "must be 1 to 1000".to_owned()));
        }
        match (&self.directory, &self.s3) {
            (Some(path), None) if path.is_absolute() => Ok(Destination::Directory(path.clone())),
            (Some(_), None) => Err(("backup.directory", "must be an absolute path".to_owned())),
            (None, Some(s3)) => match Bucket::new(s3) {
                Ok(bucket) => Ok(Destination::Bucket(Box::new(bucket))),
                Err(("recording.s3.ca", what)) => Err(("backup.s3.ca", what)),
                Err(("recording.s3.access_key", what)) => Err(("backup.s3.access_key", what)),
                Err((_, what)) => Err(("backup.s3.url", what)),
            },
            (Some(_), Some(_)) | (None, None) => {
                Err(("backup.directory", "write either this key or [backup.s3]".to_owned()))
            }
        }
    }
}
