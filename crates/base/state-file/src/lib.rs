//! Small files that are replaced as a whole and must survive a power failure. All functions block.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Replaces or creates a file atomically and durably. A file may have only one writer at a time.
///
/// # Errors
/// The disk fails. The file then has either its old or its new content.
pub fn replace(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    replace_with_mode(path, content.as_ref(), 0o666)
}

/// Like [`replace`], with these permissions less the umask.
///
/// # Errors
/// As [`replace`].
pub fn replace_with_mode(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let temporary = path.with_added_extension("part");
    let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&temporary)?;
    let replaced = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
    replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or_else(|| Path::new(".")))?.sync_all()
}

/// Stores a value as JSON.
///
/// # Errors
/// As [`replace`].
pub fn save(path: &Path, value: &impl Serialize) -> io::Result<()> {
    replace(path, serde_json::to_vec(value)?)
}

/// Reads the value that [`save`] stored, if there is one. An unreadable file is logged and moved to [`damaged_path`],
/// so that the evidence outlasts the next save and a restart.
#[must_use]
pub fn load<T: DeserializeOwned>(path: &Path) -> Option<T> {
    match fs::read(path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(value) => Some(value),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => {
            tracing::error!(file = %path.display(), %error, "storage: a state file is damaged; run `tandem doctor`");
            if let Err(error) = fs::rename(path, damaged_path(path)) {
                tracing::error!(file = %path.display(), %error, "storage: failed to set a damaged state file aside");
            }
            None
        }
    }
}

/// Where [`load`] leaves a damaged file until an operator deletes it.
#[must_use]
pub fn damaged_path(path: &Path) -> PathBuf {
    path.with_added_extension("damaged")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_write_affects_neither_the_old_value_nor_the_next() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        save(&path, &1).unwrap();
        fs::write(path.with_extension("part"), "[unfinished").unwrap();
        assert_eq!(load(&path), Some(1));
        save(&path, &2).unwrap();
        assert_eq!((load(&path), fs::read_dir(&directory).unwrap().count()), (Some(2), 1));
    }

    #[test]
    fn damage_leaves_evidence_and_absence_does_not() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("state");
        assert_eq!((load::<u32>(&path), damaged_path(&path).exists()), (None, false));
        fs::write(&path, "").unwrap();
        assert_eq!(load::<u32>(&path), None);
        save(&path, &1).unwrap();
        assert_eq!((load(&path), damaged_path(&path).exists()), (Some(1), true));
    }
}
