//! Writes one CDR CSV file: under a temporary name, then synced and renamed.

use super::csv_row::CsvRowBuffers;
use super::finished_row::{FinishedRow, OriginNode};
pub use cdr::COLUMNS;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

/// The extension of a file while it is being written.
const PARTIAL_CSV_EXTENSION: &str = "part";

/// Converts an RFC 3339 UTC time to the form `20261121T120000Z`.
pub(super) fn file_timestamp(time: &str) -> String {
    time.chars().filter(|c| !matches!(c, '-' | ':')).take(15).chain(['Z']).collect()
}

/// The name of a CDR file, in the form `node-20261121T120000Z-sequence.csv`. Names are unique, and a node's files sort
/// in write order.
pub(super) fn name(node: &str, stamp: &str, first: u64) -> String {
    format!("{node}-{stamp}-{first:012}.csv")
}

/// The sort key of a CDR file: the time and sequence number in its name. `None` for any other file.
pub(super) fn file_sort_key(path: &Path) -> Option<&str> {
    let stem = path.file_stem()?.to_str()?;
    let (rest, number) = stem.rsplit_once('-')?;
    let (_, stamp) = rest.rsplit_once('-')?;
    let is_stamp = stamp.len() == 16 && stamp.ends_with('Z') && stamp.as_bytes()[8] == b'T';
    let is_ours = is_stamp && path.extension()? == "csv" && number.bytes().all(|digit| digit.is_ascii_digit());
    is_ours.then(|| &stem[stem.len() - stamp.len() - 1 - number.len()..])
}

/// The ID of a CDR file, which sorts in write order: `TIME-SEQUENCE/NAME`. `None` for any other name.
pub(super) fn id(name: &str) -> Option<String> {
    if name.contains('/') {
        return None;
    }
    file_sort_key(Path::new(name)).map(|place| format!("{place}/{name}"))
}

/// Removes files left incomplete by a crash; their rows are still in the outbox. Returns the timestamp in the newest
/// file's name.
pub(super) fn remove_unfinished(folder: &Path) -> io::Result<String> {
    let mut newest = String::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == PARTIAL_CSV_EXTENSION) {
            fs::remove_file(path)?;
        } else if let Some((stamp, _)) = file_sort_key(&path).and_then(|place| place.split_once('-'))
            && *stamp > *newest
        {
            stamp.clone_into(&mut newest);
        }
    }
    Ok(newest)
}

/// Writes, syncs and renames the file, then syncs the directory. Rows that name no originating node are written with
/// the node and site in `own`. The file may exist even after an error.
pub(super) fn write_file<'a>(
    path: &Path,
    own: &OriginNode,
    rows: impl Iterator<Item = &'a FinishedRow>,
) -> io::Result<()> {
    let hidden = path.with_extension(PARTIAL_CSV_EXTENSION);
    if let Err(error) = write_rows(&hidden, own, rows).and_then(|()| fs::rename(&hidden, path)) {
        // The retry uses another name, and a full disk needs the space.
        let _ = fs::remove_file(hidden);
        return Err(error);
    }
    path.parent().map_or(Ok(()), sync_folder)
}

/// Makes a directory's entries durable.
pub(super) fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn write_rows<'a>(path: &Path, own: &OriginNode, rows: impl Iterator<Item = &'a FinishedRow>) -> io::Result<()> {
    let mut out = csv::Writer::from_writer(BufWriter::new(File::create(path)?));
    out.write_record(COLUMNS)?;
    let mut line = CsvRowBuffers::default();
    for row in rows {
        out.write_byte_record(line.format_row(own, row))?;
    }
    let mut buffer = out.into_inner().map_err(|error| io::Error::other(error.to_string()))?;
    buffer.flush()?;
    buffer.get_ref().sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::csv_row::time_text;
    use primitives::clock::Wall;

    #[test]
    fn a_file_that_cannot_be_finished_leaves_nothing() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("a.csv");
        let own = OriginNode { node: "a".into(), site: "b".into() };
        fs::create_dir(&path).expect("made");
        write_file(&path, &own, std::iter::empty()).expect_err("something has its name");
        assert_eq!(fs::read_dir(dir.path()).expect("there").count(), 1);
    }

    #[test]
    fn files_sort_by_the_time_and_the_number_in_their_names() {
        let stamp = file_timestamp(&time_text(Wall(1_767_225_600_007)));
        let name = name("fra-1", &stamp, 9);
        assert_eq!(name, "fra-1-20260101T000000Z-000000000009.csv");
        assert_eq!(file_sort_key(Path::new(&format!("cdr/{name}"))), Some("20260101T000000Z-000000000009"));
        let strange = ["other.csv", "a-b.csv", "fra-1-20260101T000000Z-x.csv", "fra-1-20260101T000000Z-9.part", "-"];
        assert!(strange.iter().all(|name| file_sort_key(Path::new(name)).is_none()));
    }
}
