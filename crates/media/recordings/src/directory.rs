//! Recordings on this node's disk, as `CALL/NAME`. All methods block.

use crate::bucket::for_each_call;
use crate::object::is_call;
use crate::{ObjectName, StoredObject};
use primitives::clock::Wall;
use std::fs::{self, DirBuilder, DirEntry};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// The directory of recordings. It is created with the first one.
pub(crate) struct Directory {
    pub(crate) root: PathBuf,
    /// The space that is left free, because the node cannot take calls without room for CDRs.
    pub(crate) reserve_mb: u32,
    /// Objects are synced. Otherwise only their copy on another node covers a power failure.
    pub(crate) is_durable: bool,
}

impl Directory {
    pub(crate) fn put(&self, object: &StoredObject) -> io::Result<()> {
        let folder = self.folder(&object.call)?;
        if object.name.is_audio() && folder.join(ObjectName::Deleted.to_string()).exists() {
            return Ok(());
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        let disk = rustix::fs::statvfs(&folder)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) >> 20 < u64::from(self.reserve_mb) {
            return Err(io::Error::other(format!("less than `reserve_mb`, {} MB, is free", self.reserve_mb)));
        }
        let (temporary, path) = (folder.join(format!("{}.new", object.name)), folder.join(object.name.to_string()));
        fs::write(&temporary, &object.content).inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        let sync = |path: &PathBuf| if self.is_durable { fs::File::open(path)?.sync_all() } else { Ok(()) };
        sync(&temporary)?;
        fs::rename(temporary, path)?;
        if object.name == ObjectName::Deleted {
            for name in self.names(&object.call)?.into_iter().filter(ObjectName::is_audio) {
                fs::remove_file(folder.join(name.to_string()))?;
            }
        }
        [&folder, &self.root].into_iter().try_for_each(sync)
    }

    /// Reads an object. Audio that a power failure has truncated is an error, so that its copy is used.
    pub(crate) fn get(&self, call: &str, name: &ObjectName) -> io::Result<Vec<u8>> {
        let content = fs::read(self.folder(call)?.join(name.to_string()))?;
        let is_short = content.len() < name.audio_ms() as usize * 16;
        if is_short { Err(ErrorKind::UnexpectedEof.into()) } else { Ok(content) }
    }

    pub(crate) fn names(&self, call: &str) -> io::Result<Vec<ObjectName>> {
        Ok(entries(&self.folder(call)?)?.filter_map(|entry| ObjectName::parse(entry.file_name().to_str()?)).collect())
    }

    pub(crate) fn calls(&self) -> io::Result<impl Iterator<Item = String> + use<>> {
        Ok(entries(&self.root)?.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| is_call(name)))
    }

    /// Deletes an object, and its call's folder if that is then empty.
    pub(crate) fn remove(&self, call: &str, name: &ObjectName) -> io::Result<()> {
        let folder = self.folder(call)?;
        fs::remove_file(folder.join(name.to_string()))?;
        let _ = fs::remove_dir(folder);
        Ok(())
    }

    /// A checksum of the names of a call's objects; 0 if it has none.
    pub(crate) fn digest(&self, call: &str) -> io::Result<u64> {
        let mut names: Vec<String> = self.names(call)?.iter().map(ObjectName::to_string).collect();
        names.sort_unstable();
        let hash = ring::digest::digest(&ring::digest::SHA256, names.join("/").as_bytes());
        Ok(hash.as_ref().first_chunk().filter(|_| !names.is_empty()).map_or(0, |bytes| u64::from_be_bytes(*bytes)))
    }

    /// Deletes the recordings that ended before `cutoff`. Files that are not ours are left alone.
    pub(crate) fn expire(&self, cutoff: Wall) -> io::Result<()> {
        let is_old = |time| time < UNIX_EPOCH + Duration::from_millis(cutoff.0);
        for_each_call(self.calls()?, |call| {
            // The files of a repaired or restored copy are younger than the recording.
            let (folder, ended) = (self.root.join(call), self.names(call)?.iter().filter_map(ObjectName::time).max());
            let is_abandoned = || fs::metadata(&folder).and_then(|it| it.modified()).is_ok_and(is_old);
            if ended.map_or_else(is_abandoned, |ended| ended < cutoff) {
                self.delete(call)?;
            }
            Ok(())
        })
    }

    /// Deletes a call's objects, including those that are written in part.
    pub(crate) fn delete(&self, call: &str) -> io::Result<()> {
        let folder = self.folder(call)?;
        let is_ours = |entry: &DirEntry| {
            ObjectName::parse(entry.file_name().to_string_lossy().trim_end_matches(".new")).is_some()
        };
        entries(&folder)?.filter(is_ours).try_for_each(|entry| fs::remove_file(entry.path()))?;
        let _ = fs::remove_dir(folder);
        Ok(())
    }

    fn folder(&self, call: &str) -> io::Result<PathBuf> {
        if is_call(call) { Ok(self.root.join(call)) } else { Err(ErrorKind::InvalidInput.into()) }
    }
}

/// The entries of a folder; none if it does not exist.
fn entries(folder: &Path) -> io::Result<impl Iterator<Item = DirEntry> + use<>> {
    let entries = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => None,
        read => Some(read?),
    };
    Ok(entries.into_iter().flatten().flatten())
}
