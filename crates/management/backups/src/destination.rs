//! The objects of a directory or bucket, by key. Every error names its object.

use recordings::Bucket;
use std::fmt::Display;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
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

    pub(crate) fn remove(&self, key: &str) -> io::Result<()> {
        // Removing the directory fails unless it is empty.
        let remove = |path: &Path| fs::remove_file(path).map(|()| drop(path.parent().map(fs::remove_dir)));
        self.access(key, remove, |bucket| bucket.remove(key))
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
        in_bucket: impl Fn(&Bucket) -> io::Result<T>,
    ) -> io::Result<T> {
        let result = match self {
            Self::Directory(root) => on_disk(&root.join(key)),
            // S3 fails a small share of all requests, and a backup makes thousands.
            Self::Bucket(bucket) => in_bucket(bucket).or_else(|_| in_bucket(bucket)).or_else(|_| in_bucket(bucket)),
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
    let (folder, part) = (path.parent().ok_or(ErrorKind::InvalidInput)?, path.with_extension("part"));
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
    file.write_all(content).and_then(|()| file.sync_all()).inspect_err(|_| drop(fs::remove_file(&part)))?;
    fs::rename(part, path)?;
    File::open(folder)?.sync_all()
}
