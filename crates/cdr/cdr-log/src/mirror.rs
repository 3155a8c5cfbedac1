//! Copies of other nodes' CSV files, from which the CDR feed is served once such a node is removed. All functions
//! block.
//!
//! The files of one data directory are a *series*. A mirror has them byte for byte and in order, so that a reader's
//! cursor is valid in it. A file's ID is `TIME-SEQUENCE/NAME`, which sorts in write order.

use crate::csv_file;
use bytes::Bytes;
use parking_lot::Mutex;
use primitives::clock::Wall;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

/// Sorts after every ID.
pub const MAX_FILE_ID_SENTINEL: &str = "~";
/// The most bytes of files per [`CsvMirrorUpdate`].
const MAX_MIRROR_UPDATE_BYTES: u64 = 256 << 10;
/// The space that even the smallest mirror leaves free.
const MIRROR_MIN_FREE_BYTES: u64 = 256 << 20;
/// The file with a mirror's [`CsvMirrorSummary`].
const MIRROR_SUMMARY_FILE: &str = "summary";
/// The file with the name of this node's series.
const OWN_CSV_SERIES_NAME_FILE: &str = "own";
/// The directory of the files that were rebuilt from a replica.
const REBUILT_CSV_DIR: &str = "rebuilt";

/// A change of a mirror.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CsvMirrorUpdate {
    /// The mirrored series.
    pub series: String,
    /// The pieces are ignored unless this is the mirror's newest file.
    pub after: String,
    /// The next files.
    pub pieces: Vec<CsvFileChunk>,
    /// Deletes the files whose IDs sort before this.
    pub keep_from: Option<String>,
}

/// A file, or a part of one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CsvFileChunk {
    /// The file's ID.
    pub id: String,
    /// The byte at which the piece begins.
    pub offset: u64,
    /// The bytes.
    pub content: Bytes,
    /// Whether the file ends here.
    pub is_last: bool,
}

proto::convert!(CsvMirrorUpdate, UpdateMirrorRequest);
proto::convert!(CsvFileChunk, FilePiece);

/// What a mirror has. It is stored, because a directory may have too many files to list for each update.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CsvMirrorSummary {
    /// The ID of the newest file; empty if there is none.
    pub newest: String,
    /// The number of files.
    pub files: u64,
    bytes: u64,
}

/// The mirrors on one node.
pub struct CsvMirrors {
    root: PathBuf,
    writing: Mutex<()>,
}

impl CsvMirrors {
    /// Does not touch the disk.
    #[must_use]
    pub fn new(data_dir: &Path) -> Self {
        Self { root: data_dir.join("cdr-copies"), writing: Mutex::default() }
    }

    /// The name of this node's series, `NODE~TIME`. A node with a new disk begins a new one.
    ///
    /// # Errors
    /// The disk fails.
    pub fn load_or_create_own_series_name(&self, node: &str) -> io::Result<String> {
        let stored = unless_absent(fs::read_to_string(self.root.join(OWN_CSV_SERIES_NAME_FILE)))?;
        if let Some(series) = stored.filter(|series| writer_of_series(series) == node) {
            return Ok(series);
        }
        let series = format!("{node}~{:x}", supervise::now().wall.0);
        fs::create_dir_all(&self.root)?;
        state_file::replace(&self.root.join(OWN_CSV_SERIES_NAME_FILE), &series).map(|()| series)
    }

    /// The directory of a mirror.
    ///
    /// # Errors
    /// `series` is not the name of one.
    pub fn mirror_directory(&self, series: &str) -> io::Result<PathBuf> {
        let is_valid = series.contains('~') && !series.contains('/');
        if is_valid { Ok(self.root.join(series)) } else { Err(ErrorKind::InvalidInput.into()) }
    }

    /// The mirrors that have files, by series.
    ///
    /// # Errors
    /// The disk fails.
    pub fn list_summaries(&self) -> io::Result<BTreeMap<String, CsvMirrorSummary>> {
        let mut all = BTreeMap::new();
        for series in list_names(&self.root)? {
            if let Ok(folder) = self.mirror_directory(&series) {
                all.insert(series, read_summary(&folder)?);
            }
        }
        all.retain(|_, summary| summary.files > 0);
        Ok(all)
    }

    /// Where a rebuilt file waits to be added to its mirror. Creates the directory.
    pub(crate) fn rebuilt_path(&self, series: &str, id: &str) -> io::Result<PathBuf> {
        let folder = self.mirror_directory(series).map(|_| self.root.join(REBUILT_CSV_DIR).join(series))?;
        fs::create_dir_all(&folder)?;
        file_path(&folder, id)
    }

    /// The directory of each series with files that were rebuilt after their writer's removal.
    ///
    /// # Errors
    /// The disk fails.
    pub fn list_rebuilt_series(&self) -> io::Result<Vec<(PathBuf, String)>> {
        let root = self.root.join(REBUILT_CSV_DIR);
        Ok(list_names(&root)?.into_iter().map(|series| (root.join(&series), series)).collect())
    }

    /// Applies an update durably, and returns the ID of the mirror's newest file.
    ///
    /// # Errors
    /// The update is invalid, or the disk fails or has too little space.
    pub fn apply_update(&self, update: &CsvMirrorUpdate) -> io::Result<String> {
        let _writing = self.writing.lock();
        let folder = self.mirror_directory(&update.series)?;
        let old = read_summary(&folder)?;
        let mut new = old.clone();
        if !update.pieces.is_empty() && update.after == old.newest {
            fs::create_dir_all(&folder)?;
            check_free_space(&folder, old.bytes)?;
            update.pieces.iter().try_for_each(|piece| write_chunk(&folder, piece, &mut new))?;
            csv_file::sync_folder(&folder)?;
        }
        if let Some(keep_from) = &update.keep_from {
            let CsvFileListing { files, selected: unwanted, .. } =
                select_file_ids(&folder, |id| id < keep_from.as_str())?;
            for id in &unwanted {
                let path = file_path(&folder, id)?;
                new.bytes = new.bytes.saturating_sub(fs::metadata(&path)?.len());
                fs::remove_file(path)?;
            }
            new.files = files - unwanted.len() as u64;
            if new.files == 0 {
                return unless_absent(fs::remove_dir_all(folder)).map(|_| String::new());
            }
        }
        if new != old {
            state_file::save(&folder.join(MIRROR_SUMMARY_FILE), &new)?;
        }
        Ok(new.newest)
    }
}

/// The name of the node that wrote a series.
#[must_use]
pub fn writer_of_series(series: &str) -> &str {
    series.rsplit_once('~').map_or("", |(node, _)| node)
}

/// Sorts between the IDs of the files from before and after `time`.
#[must_use]
pub fn id_at(time: Wall) -> String {
    csv_file::file_timestamp(&crate::csv_row::time_text(time))
}

/// The IDs of the CDR files in a directory, in order.
///
/// # Errors
/// The disk fails.
pub fn list_file_ids(folder: &Path) -> io::Result<Vec<String>> {
    Ok(select_file_ids(folder, |_| true)?.selected)
}

/// The result of [`select_file_ids`].
#[derive(PartialEq, Eq, Debug)]
pub struct CsvFileListing {
    /// The number of all CDR files.
    pub files: u64,
    /// The ID of the oldest of them, or [`MAX_FILE_ID_SENTINEL`].
    pub oldest: String,
    /// The wanted IDs, in order.
    pub selected: Vec<String>,
}

/// Lists a directory with memory for the wanted IDs only. Without a collector it gains thousands of files per day.
///
/// # Errors
/// The disk fails.
pub fn select_file_ids(folder: &Path, is_wanted: impl Fn(&str) -> bool) -> io::Result<CsvFileListing> {
    let mut listing = CsvFileListing { files: 0, oldest: MAX_FILE_ID_SENTINEL.to_owned(), selected: Vec::new() };
    for entry in unless_absent(fs::read_dir(folder))?.into_iter().flatten() {
        let Some(id) = csv_file::id(&entry?.file_name().to_string_lossy()) else { continue };
        listing.files += 1;
        if id < listing.oldest {
            listing.oldest.clone_from(&id);
        }
        listing.selected.extend(is_wanted(&id).then_some(id));
    }
    listing.selected.sort_unstable();
    Ok(listing)
}

/// Deletes the rebuilt files that a mirror has, up to its `newest`, and their directory after the last. Returns the IDs
/// of the rest.
///
/// # Errors
/// The disk fails.
pub fn trim_rebuilt(folder: &Path, newest: &str) -> io::Result<Vec<String>> {
    let mut ids = list_file_ids(folder)?;
    let rest = ids.split_off(ids.partition_point(|id| id.as_str() <= newest));
    ids.iter().try_for_each(|id| fs::remove_file(file_path(folder, id)?))?;
    // This fails while any file is left or being written.
    let _ = fs::remove_dir(folder);
    Ok(rest)
}

/// Reads the pieces for one update, from byte `offset` of the first file.
///
/// # Errors
/// The disk fails, or a file has been collected.
pub fn read_chunks(folder: &Path, ids: Vec<String>, mut offset: u64) -> io::Result<Vec<CsvFileChunk>> {
    let mut pieces = Vec::new();
    let mut space_bytes = MAX_MIRROR_UPDATE_BYTES;
    for id in ids {
        let file = File::open(file_path(folder, &id)?)?;
        let left = file.metadata()?.len().saturating_sub(offset);
        let mut content = vec![0; left.min(space_bytes) as usize];
        file.read_exact_at(&mut content, offset)?;
        pieces.push(CsvFileChunk { id, offset, content: content.into(), is_last: left <= space_bytes });
        offset = 0;
        space_bytes = space_bytes.saturating_sub(left);
        if space_bytes == 0 {
            break;
        }
    }
    Ok(pieces)
}

fn write_chunk(folder: &Path, piece: &CsvFileChunk, summary: &mut CsvMirrorSummary) -> io::Result<()> {
    let path = file_path(folder, &piece.id)?;
    let unfinished = path.with_extension("part");
    let file = File::options().write(true).create(true).truncate(piece.offset == 0).open(&unfinished)?;
    if file.metadata()?.len() < piece.offset || piece.id <= summary.newest {
        return Err(io::Error::other("a piece is out of order"));
    }
    file.write_all_at(&piece.content, piece.offset)?;
    file.sync_data()?;
    if piece.is_last {
        fs::rename(unfinished, path)?;
        let bytes = summary.bytes + file.metadata()?.len();
        *summary = CsvMirrorSummary { newest: piece.id.clone(), files: summary.files + 1, bytes };
    }
    Ok(())
}

/// A node rejects calls when its disk is full, so a mirror leaves as much free as it takes, up to a quarter of the
/// disk.
fn check_free_space(folder: &Path, taken: u64) -> io::Result<()> {
    let disk = rustix::fs::statvfs(folder)?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    if free < (MIRROR_MIN_FREE_BYTES + taken).min(size / 4) { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
}

/// A damaged summary reads as empty, so the files are copied again.
fn read_summary(folder: &Path) -> io::Result<CsvMirrorSummary> {
    let stored = unless_absent(fs::read(folder.join(MIRROR_SUMMARY_FILE)))?;
    Ok(stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
}

fn file_path(folder: &Path, id: &str) -> io::Result<PathBuf> {
    let parts = id.split_once('/').filter(|(_, name)| csv_file::id(name).is_some_and(|it| it == id));
    parts.map(|(_, name)| folder.join(name)).ok_or_else(|| ErrorKind::InvalidInput.into())
}

fn list_names(folder: &Path) -> io::Result<Vec<String>> {
    let entries = unless_absent(fs::read_dir(folder))?.into_iter().flatten();
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_takes_whole_files_in_order_and_follows_the_collector() {
        let dir = tempfile::tempdir().unwrap();
        let source = dir.path();
        let mirrors = CsvMirrors::new(dir.path());
        let contents = [vec![1; 10], (0..MAX_MIRROR_UPDATE_BYTES).map(|at| (at % 251) as u8).collect()];
        for (first, content) in (0..).zip(&contents) {
            fs::write(source.join(csv_file::name("a", "20260101T000000Z", first)), content).unwrap();
        }
        let ids = list_file_ids(source).unwrap();
        let series = mirrors.load_or_create_own_series_name("a").unwrap();
        let newer = select_file_ids(source, |id| id > ids[0].as_str()).unwrap();
        assert_eq!(newer, CsvFileListing { files: 2, oldest: ids[0].clone(), selected: ids[1..].into() });
        let apply = |after: &str, pieces: &[CsvFileChunk], keep_from: Option<&str>| {
            let keep_from = keep_from.map(str::to_owned);
            mirrors
                .apply_update(&CsvMirrorUpdate {
                    series: series.clone(),
                    after: after.into(),
                    pieces: pieces.into(),
                    keep_from,
                })
                .ok()
        };
        let head = read_chunks(source, ids.clone(), 0).unwrap();
        let rest = read_chunks(source, ids[1..].into(), MAX_MIRROR_UPDATE_BYTES - 10).unwrap();
        assert_eq!(apply(&ids[0], &rest, None).unwrap(), "", "it lacks the file before");
        assert_eq!(apply("", &rest, None), None, "it lacks the piece before");
        assert_eq!(apply("", &[CsvFileChunk { id: ids[0].replace('/', "/../"), ..head[0].clone() }], None), None);
        assert_eq!(apply("", &head, None).unwrap(), ids[0]);
        assert_eq!(apply(&ids[0], &rest, Some(&ids[1])).unwrap(), ids[1]);
        let folder = mirrors.mirror_directory(&series).unwrap();
        assert!(fs::read(file_path(&folder, &ids[1]).unwrap()).unwrap() == contents[1]);
        assert_eq!(
            mirrors.list_summaries().unwrap()[&series],
            CsvMirrorSummary { newest: ids[1].clone(), files: 1, bytes: MAX_MIRROR_UPDATE_BYTES }
        );
        assert_eq!((apply("", &[], Some(MAX_FILE_ID_SENTINEL)), folder.exists()), (Some(String::new()), false));
        assert!(
            mirrors.mirror_directory("../a~1").is_err()
                && mirrors.load_or_create_own_series_name("a").unwrap() == series
        );
    }
}
