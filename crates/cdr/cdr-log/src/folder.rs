//! Storage for the log's append-only segment files: a directory, or memory for crash simulations.

use parking_lot::Mutex;
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file extension of a segment.
const SEGMENT_EXTENSION: &str = "log";
/// The file extension of the saved copy of a partly unreadable segment.
const DAMAGED_SEGMENT_EXTENSION: &str = "damaged";

/// An in-memory disk that preserves a node's CDRs while it is down. Clones share the same storage.
#[derive(Clone, Debug, Default)]
pub struct MemoryFolder(Arc<Mutex<MemoryFiles>>);

#[derive(Clone, Debug, Default)]
struct MemoryFiles {
    files: BTreeMap<u64, MemoryFile>,
    /// Free bytes; `None` is unlimited.
    free_bytes: Option<usize>,
    refuses_syncs: bool,
    is_stalled: bool,
}

#[derive(Clone, Debug, Default)]
struct MemoryFile {
    bytes: Vec<u8>,
    /// The number of bytes that survive a machine crash.
    synced_bytes: usize,
    /// A sync failed, so its data is lost even if later syncs succeed.
    is_lost: bool,
}

impl MemoryFolder {
    /// Returns an independent snapshot of the state that a machine would boot with now.
    #[must_use]
    pub fn boot_image(&self) -> Self {
        let image = Self(Arc::new(Mutex::new(self.0.lock().clone())));
        image.lose_unsynced();
        image.set_stalled(false);
        image
    }

    /// Simulates a disk that completes no write or sync until this is called with `false`.
    pub fn set_stalled(&self, is_stalled: bool) {
        self.0.lock().is_stalled = is_stalled;
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.0.lock().is_stalled
    }

    /// Simulates a machine crash, not just a process crash: discards unsynced data.
    pub fn lose_unsynced(&self) {
        self.0.lock().files.values_mut().for_each(|file| file.bytes.truncate(file.synced_bytes));
    }
}

/// The segment directory, on disk or in memory.
#[derive(Clone, Debug)]
pub(crate) enum SegmentDir {
    Disk(PathBuf),
    Memory(MemoryFolder),
}

impl SegmentDir {
    pub(crate) fn open(path: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&path)?;
        Ok(Self::Disk(path))
    }

    /// Whether operations on the directory may block.
    pub(crate) const fn may_block(&self) -> bool {
        matches!(self, Self::Disk(_))
    }

    /// The numbers of the log segments in the directory, in order.
    pub(crate) fn list_segments(&self) -> io::Result<Vec<u64>> {
        let folder = match self {
            Self::Disk(folder) => folder,
            Self::Memory(memory) => return Ok(memory.0.lock().files.keys().copied().collect()),
        };
        let mut all = Vec::new();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let is_segment = path.extension().is_some_and(|extension| extension == SEGMENT_EXTENSION);
            let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
            if is_segment {
                all.extend(number);
            }
        }
        all.sort_unstable();
        Ok(all)
    }

    /// Creates a segment durably and preallocates `space_bytes` bytes.
    pub(crate) fn create_segment(&self, number: u64, space_bytes: u64) -> io::Result<SegmentFile> {
        match self {
            Self::Disk(folder) => {
                let path = segment_path(folder, number);
                let file = SegmentFile::Disk(Arc::new(OpenOptions::new().append(true).create_new(true).open(&path)?));
                if let Err(error) = file.preallocate(0, space_bytes).and_then(|()| sync_folder(folder)) {
                    // If removal fails, the empty segment is skipped on reading.
                    let _ = fs::remove_file(path);
                    return Err(error);
                }
                Ok(file)
            }
            Self::Memory(memory) => {
                let file = SegmentFile::Memory(memory.clone(), number);
                file.preallocate(0, space_bytes)?;
                memory.0.lock().files.insert(number, MemoryFile::default());
                Ok(file)
            }
        }
    }

    /// Reads the byte range `from..to` of a segment, or up to its end.
    pub(crate) fn read_segment(&self, number: u64, from: u64, to: u64) -> io::Result<Vec<u8>> {
        match self {
            Self::Disk(folder) => {
                let mut file = fs::File::open(segment_path(folder, number))?;
                file.seek(SeekFrom::Start(from))?;
                let length = to.min(file.metadata()?.len()).saturating_sub(from);
                let mut bytes = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
                file.take(to.saturating_sub(from)).read_to_end(&mut bytes)?;
                Ok(bytes)
            }
            Self::Memory(memory) => {
                let content = memory.0.lock();
                let bytes = &content.files.get(&number).ok_or(io::ErrorKind::NotFound)?.bytes;
                let [from, to] = [from, to].map(|at| usize::try_from(at).unwrap_or(usize::MAX).min(bytes.len()));
                Ok(bytes[from..to.max(from)].to_vec())
            }
        }
    }

    /// Removes a segment durably. It must not reappear, because its content may be outdated.
    pub(crate) fn remove(&self, number: u64) -> io::Result<()> {
        match self {
            Self::Disk(folder) => match fs::remove_file(segment_path(folder, number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                _ => sync_folder(folder),
            },
            Self::Memory(memory) => {
                memory.0.lock().files.remove(&number);
                Ok(())
            }
        }
    }

    /// Saves a copy of a segment for inspection.
    pub(crate) fn set_aside_damaged_segment(&self, number: u64) -> io::Result<()> {
        let Self::Disk(folder) = self else { return Ok(()) };
        let path = segment_path(folder, number);
        fs::copy(&path, path.with_extension(DAMAGED_SEGMENT_EXTENSION)).map(|_| ())
    }

    /// Free bytes available to this process.
    pub(crate) fn free_bytes(&self) -> io::Result<u64> {
        let folder = match self {
            Self::Disk(folder) => folder,
            Self::Memory(memory) => {
                return Ok(memory.0.lock().free_bytes.map_or(u64::MAX, |space_bytes| space_bytes as u64));
            }
        };
        let disk = rustix::fs::statvfs(folder)?;
        // Some network file systems do not report their size.
        if disk.f_blocks == 0 {
            return Ok(u64::MAX);
        }
        let blocks = if rustix::process::geteuid().is_root() { disk.f_bfree } else { disk.f_bavail };
        Ok(blocks.saturating_mul(disk.f_frsize))
    }
}

fn segment_path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{number:012}.{SEGMENT_EXTENSION}"))
}

fn sync_folder(folder: &Path) -> io::Result<()> {
    fs::File::open(folder)?.sync_all()
}

/// A segment open for writing. Clones share the same file.
#[derive(Clone, Debug)]
pub(crate) enum SegmentFile {
    Disk(Arc<fs::File>),
    Memory(MemoryFolder, u64),
}

impl SegmentFile {
    /// Appends. A failure may leave a partial write.
    pub(crate) fn append_bytes(&self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Disk(file) => (&**file).write_all(bytes),
            Self::Memory(memory, number) => {
                let mut content = memory.0.lock();
                let fits = content.free_bytes.map_or(bytes.len(), |space_bytes| space_bytes.min(bytes.len()));
                content.free_bytes = content.free_bytes.map(|space_bytes| space_bytes - fits);
                let file = content.files.get_mut(number).ok_or(io::ErrorKind::NotFound)?;
                file.bytes.extend_from_slice(&bytes[..fits]);
                if fits < bytes.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
            }
        }
    }

    /// Syncs the written data to disk.
    pub(crate) fn sync_data(&self) -> io::Result<()> {
        match self {
            Self::Disk(file) => file.sync_data(),
            Self::Memory(memory, number) => {
                let mut content = memory.0.lock();
                let refuses = content.refuses_syncs;
                let file = content.files.get_mut(number).ok_or(io::ErrorKind::NotFound)?;
                file.is_lost |= refuses;
                if !file.is_lost {
                    file.synced_bytes = file.bytes.len();
                }
                if refuses { Err(io::ErrorKind::Other.into()) } else { Ok(()) }
            }
        }
    }

    /// Preallocates `bytes` from offset `from` (fallocate(2)). Does nothing if the file system does not support it;
    /// free space is checked separately.
    pub(crate) fn preallocate(&self, from: u64, bytes: u64) -> io::Result<()> {
        match self {
            _ if bytes == 0 => Ok(()),
            Self::Disk(file) => {
                let keep = || rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, from, bytes);
                match rustix::io::retry_on_intr(keep) {
                    Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
                    kept => kept.map_err(io::Error::from),
                }
            }
            Self::Memory(memory, _)
                if memory.0.lock().free_bytes.is_some_and(|space_bytes| (space_bytes as u64) < bytes) =>
            {
                Err(io::ErrorKind::StorageFull.into())
            }
            Self::Memory(..) => Ok(()),
        }
    }
}

#[cfg(test)]
impl MemoryFolder {
    /// Sets the free space; `None` is unlimited.
    pub(crate) fn set_free_bytes(&self, space_bytes: Option<usize>) {
        self.0.lock().free_bytes = space_bytes;
    }

    pub(crate) fn refuse_syncs(&self, refuses: bool) {
        self.0.lock().refuses_syncs = refuses;
    }

    /// Simulates a machine crash with a torn write: `thousandths` of the unsynced data survive, and the rest is zeroed
    /// or truncated.
    pub(crate) fn tear_unsynced_writes(&self, thousandths: usize, has_zeros: bool) {
        for file in self.0.lock().files.values_mut() {
            let whole = file.synced_bytes + (file.bytes.len() - file.synced_bytes) * thousandths / 1_000;
            match has_zeros {
                true => file.bytes[whole..].fill(0),
                false => file.bytes.truncate(whole),
            }
            file.synced_bytes = file.bytes.len();
            file.is_lost = false;
        }
    }

    /// The length of each segment.
    pub(crate) fn segment_lengths(&self) -> BTreeMap<u64, usize> {
        self.0.lock().files.iter().map(|(number, file)| (*number, file.bytes.len())).collect()
    }
}
