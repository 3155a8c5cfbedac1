//! The rows that a sink has rejected: one file per sink, with one JSON object per line, until they are replayed.

use crate::csv_file::sync_folder;
use crate::csv_row::time_text;
use cdr::{Cdr, RejectedRow};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

/// The size limit of a file, in bytes. At the limit, the sink stalls instead of losing rows.
const MAX_REJECTED_ROWS_FILE_BYTES: u64 = 256 << 20;

/// The result of sending the first rows of a list.
#[derive(Debug, Default)]
pub struct SinkSendOutcome {
    /// How many rows were sent.
    pub rows: usize,
    /// Those among them that the sink refused.
    pub rejected: Vec<RejectedRow>,
}

/// A sink's file of rejected rows, which need not exist. All methods block.
pub struct RejectedRowsFile {
    folder: PathBuf,
    pub(crate) path: PathBuf,
}

impl RejectedRowsFile {
    pub(crate) fn new(data_dir: &Path, sink: &str) -> Self {
        let folder = data_dir.join("cdr-rejected");
        Self { path: folder.join(format!("{sink}.jsonl")), folder }
    }

    /// Appends the rejected ones of `rows`, and syncs the file.
    pub(crate) fn append_rejected_rows(&self, rows: &[Cdr], rejected: &[RejectedRow]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        let _lock = self.lock()?;
        let mut file = OpenOptions::new().create(true).read(true).append(true).open(&self.path)?;
        let length = file.metadata()?.len();
        let mut last = *b"\n";
        if length >= MAX_REJECTED_ROWS_FILE_BYTES {
            return Err(io::Error::other(format!("{} is full; run `tandem sinks replay`", self.path.display())));
        }
        // A crash or a full disk may have cut off the last line.
        if file.read_at(&mut last, length.saturating_sub(1))? == 1 && last != *b"\n" {
            file.write_all(b"\n")?;
        }
        file.write_all(&encode(rows, rejected)?)?;
        file.sync_all()?;
        sync_folder(&self.folder)
    }

    /// When the first row ended; `None` if there is none.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn first_row_end_time(&self) -> io::Result<Option<Wall>> {
        let Some(file) = self.open_if_present()? else { return Ok(None) };
        let first = BufReader::new(file).split(b'\n').find_map(|line| line.map(|line| decode(&line)).transpose());
        Ok(first.transpose()?.map(|row| row.ended()))
    }

    /// Passes up to `most` rows after the first `skip` lines to `send`, and removes those that it delivers. A damaged
    /// line stays, and counts as rejected. Also returns whether more lines follow.
    ///
    /// # Errors
    /// `send` failed, or the file cannot be rewritten. It then keeps all its rows.
    pub fn replay_rows(
        &self,
        skip: u64,
        most: usize,
        send: impl FnOnce(&[Cdr]) -> Result<SinkSendOutcome, cdr::Error>,
    ) -> io::Result<(SinkSendOutcome, bool)> {
        let Some(file) = self.open_if_present()? else { return Ok((SinkSendOutcome::default(), false)) };
        // The feed may be writing beyond this length.
        let length = self.lock().and_then(|_lock| file.metadata())?.len();
        let mut start = 0;
        let mut end = 0;
        let mut rows = Vec::new();
        let mut ends = Vec::new();
        for (line, number) in BufReader::new((&file).take(length)).split(b'\n').zip(1_u64..) {
            let line = line?;
            end = length.min(end + line.len() as u64 + 1);
            if number <= skip {
                start = end;
            } else if let Some(row) = decode(&line)
                && rows.len() < most
            {
                rows.push(row);
                ends.push(end);
            } else if rows.is_empty() {
                let reason = format!("line {number} of {} is damaged; correct or delete it", self.path.display());
                return Ok((
                    SinkSendOutcome { rows: 1, rejected: vec![RejectedRow { index: 0, reason }] },
                    end < length,
                ));
            } else {
                break;
            }
        }
        let sent = send(&rows).map_err(io::Error::other)?;
        let end = ends[..sent.rows].last().copied().unwrap_or(start);
        self.replace_byte_range(&file, start..end, &encode(&rows, &sent.rejected)?)?;
        Ok((sent, end < length))
    }

    /// Replaces a range of bytes atomically, and deletes the file if nothing is left.
    fn replace_byte_range(&self, mut old: &File, range: Range<u64>, lines: &[u8]) -> io::Result<()> {
        let _lock = self.lock()?;
        let metadata = old.metadata()?;
        if fs::metadata(&self.path).ok().is_none_or(|current| current.ino() != metadata.ino()) {
            return Err(io::Error::other("the file was moved or replayed meanwhile"));
        }
        if lines.is_empty() && range == (0..metadata.len()) {
            fs::remove_file(&self.path)?;
        } else {
            let temporary = self.path.with_extension("tmp");
            let mut new = File::create(&temporary)?;
            old.rewind()?;
            io::copy(&mut old.take(range.start), &mut new)?;
            new.write_all(lines)?;
            old.seek(SeekFrom::Start(range.end))?;
            io::copy(&mut old, &mut new)?;
            new.sync_all()?;
            fs::rename(temporary, &self.path)?;
        }
        sync_folder(&self.folder)
    }

    fn open_if_present(&self) -> io::Result<Option<File>> {
        match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Keeps out other writers until the result is dropped. It locks the directory, because the file gets replaced.
    fn lock(&self) -> io::Result<File> {
        let folder = File::open(&self.folder)?;
        folder.lock()?;
        Ok(folder)
    }
}

fn encode(rows: &[Cdr], rejected: &[RejectedRow]) -> io::Result<Vec<u8>> {
    let time = time_text(supervise::now().wall);
    let mut lines = Vec::new();
    for RejectedRow { index, reason } in rejected {
        let row = rows.get(*index).map(Cdr::to_map);
        writeln!(lines, "{}", serde_json::json!({ "time": time, "reason": reason, "cdr": row }))?;
    }
    Ok(lines)
}

fn decode(line: &[u8]) -> Option<Cdr> {
    #[derive(serde::Deserialize)]
    struct RejectedRowLine {
        cdr: BTreeMap<String, String>,
    }
    serde_json::from_slice::<RejectedRowLine>(line).ok().map(|line| Cdr::from_map(&line.cdr))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(index: usize) -> Vec<RejectedRow> {
        vec![RejectedRow { index, reason: "no".to_owned() }]
    }

    #[test]
    fn replay_removes_only_delivered_rows() {
        let dir = tempfile::tempdir().unwrap();
        let file = RejectedRowsFile::new(dir.path(), "db");
        let append = |id: &str| file.append_rejected_rows(&[Cdr::from_values([id])], &refused(0)).unwrap();
        let ids = || -> String {
            let id = |line: &str| decode(line.as_bytes()).map_or_else(|| "?".to_owned(), |row| row.id().to_owned());
            fs::read_to_string(&file.path).unwrap().lines().map(id).collect()
        };
        let accept = |rows: &[Cdr]| Ok(SinkSendOutcome { rows: rows.len(), rejected: Vec::new() });
        ["a", "b", "c", "d"].into_iter().for_each(append);
        assert!(file.replay_rows(0, 9, |_| Err(cdr::Error::Unavailable("down".to_owned()))).is_err());
        let beside_the_feed = file.replay_rows(0, 3, |_| {
            append("e");
            Ok(SinkSendOutcome { rows: 2, rejected: refused(1) })
        });
        assert_eq!((beside_the_feed.unwrap().1, &*ids()), (true, "bcde"));
        let overtaken = file.replay_rows(0, 9, |rows| {
            file.replay_rows(1, 1, accept).unwrap();
            append("f");
            accept(rows)
        });
        assert_eq!((overtaken.is_err(), &*ids()), (true, "bdef"));
        assert!(!file.replay_rows(0, 9, accept).unwrap().1 && !file.path.exists());

        fs::write(&file.path, "{\"cdr\":").unwrap();
        append("g");
        let (damaged, has_more) = file.replay_rows(0, 9, accept).unwrap();
        assert!(has_more && damaged.rejected[0].reason.contains("line 1"));
        assert_eq!((file.replay_rows(1, 9, accept).unwrap().0.rows, &*ids()), (1, "?"));
    }
}
