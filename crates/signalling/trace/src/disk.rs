//! The SIP traces that survive a restart, in append-only segments that are deleted oldest first.
//!
//! A segment is a file `NUMBER.traces` of LZ4 blocks and a file `NUMBER.index` with one entry per block. A lookup scans
//! the index files, so nothing is held in memory. Nothing is synced: a trace that a power failure tore is not found.

use call::CallId;
use parking_lot::Mutex;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

/// The most ended calls that may wait for their trace to be written.
const MAX_CALLS_QUEUED_FOR_DISK: usize = 20_000;
/// The disk limit is divided into this many segments.
const DISK_SEGMENT_COUNT: u64 = 16;
/// The largest segment, in bytes. It bounds the index that a lookup holds in memory.
const MAX_DISK_SEGMENT_BYTES: u64 = 64 << 20;
/// A segment takes traces for at most this long, so that it can expire soon after its oldest trace.
const DISK_SEGMENT_ROTATION_AGE: Duration = Duration::from_secs(3_600);
/// The largest trace, in bytes.
const MAX_DISK_TRACE_BYTES: usize = 4 << 20;
/// The size of an index entry: the call ID, then the block's offset, length and uncompressed length, in little-endian.
const INDEX_ENTRY_BYTES: usize = 16 + 3 * 4;

/// Which traces are kept on disk, and for how long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskOptions {
    /// The directory. It is created when the first trace is written.
    pub folder: PathBuf,
    /// The disk limit, in bytes; 0 keeps no traces.
    pub bytes: u64,
    /// The retention time.
    pub kept_for: Duration,
    /// The share of the calls that did not fail whose trace is kept, in percent.
    pub percent: u8,
}

/// The traces on disk, and the ended calls whose traces are to be written.
pub struct DiskStore {
    options: DiskOptions,
    waiting: Mutex<Vec<CallId>>,
    /// The segment that is being written. Only the writer's thread locks it.
    open: Mutex<Option<DiskSegment>>,
}

struct DiskSegment {
    blocks: File,
    index: File,
    /// The sizes of the blocks, and of both files.
    offset: u32,
    bytes: u64,
    created: SystemTime,
}

impl DiskStore {
    /// Opens no file yet.
    #[must_use]
    pub fn new(options: DiskOptions) -> Self {
        Self { options, waiting: Mutex::default(), open: Mutex::default() }
    }

    /// Queues an ended call if it failed or is in the sample. It never waits for the disk.
    pub(crate) fn offer(&self, id: CallId, has_failed: bool) {
        if self.options.bytes > 0 && (has_failed || crate::sample::is_chosen(id, self.options.percent)) {
            let mut waiting = self.waiting.lock();
            if waiting.len() < MAX_CALLS_QUEUED_FOR_DISK {
                waiting.push(id);
            } else {
                metrics::counter!("tandem_queue_full_total", "queue" => "traces").increment(1);
            }
        }
    }

    /// Takes the queued calls.
    pub fn take_waiting(&self) -> Vec<CallId> {
        std::mem::take(&mut *self.waiting.lock())
    }

    /// Stores a call's trace. It replaces an earlier one of the same call.
    ///
    /// # Errors
    /// The trace is too large or cannot be written. The next trace then begins a new segment.
    pub fn write(&self, id: CallId, trace: &[u8], now: SystemTime) -> io::Result<()> {
        let block = lz4_flex::compress(trace);
        let (size, limit) = ((block.len() + INDEX_ENTRY_BYTES) as u64, self.segment_bytes());
        if trace.len() > MAX_DISK_TRACE_BYTES || size > limit {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let mut open = self.open.lock();
        let mut segment = match open.take().filter(|it| it.bytes + size <= limit && it.is_young(now)) {
            Some(segment) => segment,
            None => self.begin_segment(now)?,
        };
        let narrow = |length: usize| u32::try_from(length).map_err(io::Error::other);
        let numbers = [segment.offset, narrow(block.len())?, narrow(trace.len())?];
        segment.blocks.write_all(&block)?;
        segment
            .index
            .write_all(&[&id.to_bits().to_le_bytes(), numbers.map(u32::to_le_bytes).as_flattened()].concat())?;
        (segment.offset, segment.bytes) = (segment.offset + numbers[1], segment.bytes + size);
        *open = Some(segment);
        Ok(())
    }

    /// Deletes the segments that are too old, or beyond the disk limit. Returns the size of the others in bytes.
    ///
    /// # Errors
    /// A file cannot be deleted.
    pub fn expire(&self, now: SystemTime) -> io::Result<u64> {
        self.open.lock().take_if(|segment| !segment.is_young(now));
        self.trim(self.options.bytes, now)
    }

    /// The newest stored trace of a call. Blocks while it reads the index files.
    #[must_use]
    pub fn find(&self, id: CallId) -> Option<Vec<u8>> {
        let key = id.to_bits().to_le_bytes();
        self.segments().into_iter().find_map(|number| {
            let [blocks, index] = self.paths(number);
            let index = fs::read(index).ok()?;
            let entry = index.as_chunks::<INDEX_ENTRY_BYTES>().0.iter().rfind(|entry| entry.starts_with(&key))?;
            let numbers = entry[key.len()..].as_chunks::<4>().0;
            let [offset, length, whole] = [0, 1, 2].map(|at| u32::from_le_bytes(numbers[at]) as usize);
            if length.max(whole) > 2 * MAX_DISK_TRACE_BYTES {
                return None;
            }
            let mut block = vec![0; length];
            File::open(blocks).ok()?.read_exact_at(&mut block, offset as u64).ok()?;
            lz4_flex::decompress(&block, whole).ok()
        })
    }

    fn segment_bytes(&self) -> u64 {
        (self.options.bytes / DISK_SEGMENT_COUNT).min(MAX_DISK_SEGMENT_BYTES)
    }

    fn paths(&self, number: u64) -> [PathBuf; 2] {
        ["traces", "index"].map(|extension| self.options.folder.join(format!("{number:010}.{extension}")))
    }

    /// The numbers of the segments, the newest first.
    fn segments(&self) -> Vec<u64> {
        let files = fs::read_dir(&self.options.folder).into_iter().flatten().flatten();
        let number = |file: fs::DirEntry| file.file_name().to_str()?.strip_suffix(".traces")?.parse().ok();
        let mut numbers: Vec<u64> = files.filter_map(number).collect();
        numbers.sort_unstable_by(|one, other| other.cmp(one));
        numbers
    }

    /// Makes room for a whole segment and creates it.
    fn begin_segment(&self, now: SystemTime) -> io::Result<DiskSegment> {
        // Traces contain phone numbers and addresses.
        DirBuilder::new().recursive(true).mode(0o700).create(&self.options.folder)?;
        let number = self.segments().first().map_or(1, |newest| newest + 1);
        self.trim(self.options.bytes - self.segment_bytes(), now)?;
        let [blocks, index] = self.paths(number);
        Ok(DiskSegment {
            blocks: File::create(blocks)?,
            index: File::create(index)?,
            offset: 0,
            bytes: 0,
            created: now,
        })
    }

    fn trim(&self, limit: u64, now: SystemTime) -> io::Result<u64> {
        let (mut seen, mut kept) = (0, 0);
        for number in self.segments() {
            let paths = self.paths(number);
            let files: Vec<_> = paths.iter().filter_map(|path| Some((path, fs::metadata(path).ok()?))).collect();
            let size: u64 = files.iter().map(|(_, file)| file.len()).sum();
            let age = files.first().and_then(|(_, file)| now.duration_since(file.modified().ok()?).ok());
            seen += size;
            // An empty segment is left by a full disk.
            if size == 0 || seen > limit || age.is_some_and(|age| age > self.options.kept_for) {
                files.iter().rev().try_for_each(|(path, _)| fs::remove_file(path))?;
            } else {
                kept += size;
            }
        }
        Ok(kept)
    }
}

impl DiskSegment {
    fn is_young(&self, now: SystemTime) -> bool {
        // The cluster's time can step back a little.
        now.duration_since(self.created).unwrap_or_else(|early| early.duration()) < DISK_SEGMENT_ROTATION_AGE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);
    const DISK_LIMIT_BYTES: u64 = 16_000;

    fn open(folder: &tempfile::TempDir) -> DiskStore {
        DiskStore::new(DiskOptions {
            folder: folder.path().join("traces"),
            bytes: DISK_LIMIT_BYTES,
            kept_for: DAY,
            percent: 10,
        })
    }

    fn id(call: u64) -> CallId {
        CallId { shard: 1, epoch: 1, call }
    }

    fn write(disk: &DiskStore, call: u64) {
        disk.write(id(call), format!("trace {call}").as_bytes(), SystemTime::now()).unwrap();
    }

    #[test]
    fn failed_calls_and_a_share_of_the_others_are_queued_up_to_a_limit() {
        let disk = open(&tempfile::tempdir().unwrap());
        (0..100).for_each(|call| disk.offer(id(call), call == 77));
        assert_eq!(disk.take_waiting(), (0..10).chain([77]).map(id).collect::<Vec<_>>());
        (0..=MAX_CALLS_QUEUED_FOR_DISK).for_each(|_| disk.offer(id(1), true));
        assert_eq!(disk.take_waiting().len(), MAX_CALLS_QUEUED_FOR_DISK);
    }

    #[test]
    fn traces_survive_a_restart_with_a_torn_last_write() {
        let folder = tempfile::tempdir().unwrap();
        let before = open(&folder);
        (1..=2).for_each(|call| write(&before, call));
        for path in before.paths(1) {
            let file = File::options().write(true).open(path).unwrap();
            file.set_len(file.metadata().unwrap().len() - 1).unwrap();
        }
        let disk = open(&folder);
        write(&disk, 3);
        assert_eq!([1, 2, 3].map(|call| disk.find(id(call))), [Some(b"trace 1".into()), None, Some(b"trace 3".into())]);
    }

    #[test]
    fn the_oldest_traces_are_deleted_at_the_disk_limit_and_all_after_their_time() {
        let folder = tempfile::tempdir().unwrap();
        let disk = open(&folder);
        (0..1_000).for_each(|call| write(&disk, call));
        let files = fs::read_dir(&disk.options.folder).unwrap();
        let used: u64 = files.map(|file| file.unwrap().metadata().unwrap().len()).sum();
        assert!((DISK_LIMIT_BYTES * 3 / 4..=DISK_LIMIT_BYTES).contains(&used), "{used}");
        assert!(disk.find(id(0)).is_none() && disk.find(id(800)).is_some());
        assert_eq!(disk.expire(SystemTime::now()).unwrap(), used);
        assert_eq!((disk.expire(SystemTime::now() + 2 * DAY).unwrap(), disk.find(id(999))), (0, None));
    }
}
