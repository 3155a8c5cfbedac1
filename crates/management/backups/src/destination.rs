//! The objects of a directory or bucket, by key. Every error names its object.

use recordings::{Bucket, S3RemovalOutcome};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// Where backups are stored.
pub enum Destination {
    /// A directory, which is created with the first backup.
    Directory(PathBuf),
    /// An S3 bucket.
    Bucket(Box<Bucket>),
}

impl Destination {
    /// Stores an object atomically and durably.
    pub(crate) fn write(&self, key: &str, content: &[u8]) -> io::Result<()> {
        self.access(key, |path| write_file(path, content), |bucket| bucket.write(key, content))
    }

    pub(crate) fn read(&self, key: &str) -> io::Result<Vec<u8>> {
        self.access(key, |path| fs::read(path), |bucket| bucket.read(key))
    }

    /// Deletes the objects of a folder whose names are `unwanted`, with all their versions.
    pub(crate) fn remove(&self, folder: &str, unwanted: impl Fn(&str) -> bool) -> io::Result<S3RemovalOutcome> {
        let start = format!("{folder}/");
        match self {
            Self::Directory(root) => {
                for name in self.list(folder)?.iter().filter(|name| unwanted(name)) {
                    let key = format!("{start}{name}");
                    fs::remove_file(root.join(&key)).map_err(|error| self.error(&key, error))?;
                }
                // This fails unless the directory is empty.
                let _ = fs::remove_dir(root.join(folder));
                Ok(S3RemovalOutcome::Complete)
            }
            Self::Bucket(bucket) => {
                let mut versions = bucket.versions(&start, |_| true).map_err(|error| self.error(folder, error))?;
                versions.retain(|it| it.key.strip_prefix(&start).is_some_and(&unwanted));
                bucket.remove(&versions).map_err(|error| self.error(folder, error))
            }
        }
    }

    /// The keys below a folder that have a delete marker.
    pub(crate) fn hidden(&self, folder: &str) -> io::Result<BTreeSet<String>> {
        let versions = self.access(folder, |_| Ok(Vec::new()), |it| it.versions(&format!("{folder}/"), |_| true))?;
        Ok(versions.into_iter().filter(|it| it.is_marker).map(|it| it.key).collect())
    }

    /// The names in a folder; none if it does not exist.
    pub(crate) fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let list = |path: &Path| match fs::read_dir(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        };
        self.access(folder, list, |bucket| bucket.list(folder))
    }

    fn access<T>(
        &self,
        key: &str,
        on_disk: impl FnOnce(&Path) -> io::Result<T>,
        in_bucket: impl FnOnce(&Bucket) -> io::Result<T>,
    ) -> io::Result<T> {
        let result = match self {
            Self::Directory(root) => on_disk(&root.join(key)),
            Self::Bucket(bucket) => in_bucket(bucket),
        };
        result.map_err(|error| self.error(key, error))
    }

    pub(crate) fn error(&self, key: &str, what: impl Display) -> io::Error {
        io::Error::other(match self {
            Self::Directory(root) => format!("{}: {what}", root.join(key).display()),
            Self::Bucket(_) => format!("{key}: {what}"),
        })
    }
}

fn write_file(path: &Path, content: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.parent().ok_or(ErrorKind::InvalidInput)?)?;
    state_file::replace_with_mode(path, content, 0o600)
}
