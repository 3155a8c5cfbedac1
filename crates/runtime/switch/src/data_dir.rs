//! The node's data directory: created if missing, and locked so that two processes never write the same CDRs.

use crate::error::Error;
use std::fs::{File, TryLockError, create_dir_all};
use std::path::Path;

/// An exclusive lock on a directory, held until the value is dropped or the process exits.
#[derive(Debug)]
pub(crate) struct DataDirLock {
    #[allow(dead_code, reason = "the lock is held by the open file")]
    file: File,
}

impl DataDirLock {
    /// Creates the data directory if it is missing, and locks it.
    ///
    /// # Errors
    ///
    /// [`Error::DataDir`] if the directory cannot be created or written, [`Error::DataDirTaken`] if another process has
    /// locked it.
    pub(crate) fn new(folder: &Path) -> Result<Self, Error> {
        let failed = |source| Error::DataDir { path: folder.to_owned(), source };
        create_dir_all(folder).map_err(failed)?;
        let file = File::create(folder.join("lock")).map_err(failed)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { file }),
            Err(TryLockError::WouldBlock) => Err(Error::DataDirTaken { path: folder.to_owned() }),
            Err(TryLockError::Error(source)) => Err(failed(source)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_lock_is_exclusive_until_dropped() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("a").join("b");
        let claim = DataDirLock::new(&path).expect("free");
        assert!(matches!(DataDirLock::new(&path), Err(Error::DataDirTaken { .. })));
        drop(claim);
        DataDirLock::new(&path).expect("free again");
    }

    #[test]
    fn file_is_rejected_as_data_directory() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("file");
        std::fs::write(&path, "").expect("written");
        let error = DataDirLock::new(&path.join("data")).expect_err("no folder").to_string();
        assert!(error.contains("file"), "{error}");
    }
}
