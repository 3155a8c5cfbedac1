//! Loads the CSV files that a node wrote before it had a history, and archives that an operator adds later.

use crate::error::{Result, failed};
use cdr::{Cdr, Column, Kind};
use std::borrow::Cow;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file in the history's directory that names the last loaded CSV file.
const PROGRESS: &str = "csv-loaded";
/// The contents of [`PROGRESS`] once all files are loaded.
const ALL: &str = "all";
const BATCH_ROWS: usize = 2_000;
/// The file with the latest status change time among the added files that are loaded, in nanoseconds since 1970.
const ADDED: &str = "csv-added";
/// The search for added files pauses one round for so many files in the directory.
const FILES_PER_ROUND: usize = 1_000;

/// The state of the search for added files.
#[derive(Default)]
pub(crate) struct Additions {
    /// The files of the previous search, with their status change times.
    seen: Vec<(i64, String)>,
    rounds_to_wait: usize,
}

/// When a file was last written or moved. Unlike its modification time, a copy cannot preserve this.
fn changed_ns(file: &fs::Metadata) -> i64 {
    file.ctime().saturating_mul(1_000_000_000).saturating_add(file.ctime_nsec())
}

/// A node's CDR files.
pub struct CsvFiles {
    /// The name of the node, with which its own files begin.
    pub node: String,
    /// Stores and charges what is new in the rows of added files.
    pub merge: Box<dyn Fn(Vec<Cdr>) -> Result<()> + Send>,
    /// Their directory.
    pub folder: PathBuf,
    /// Escapes caller-supplied text as in new rows. Early releases wrote it unescaped.
    pub escape: fn(&str) -> Cow<'_, str>,
}

/// Makes the history in `folder` load the CSV files again the next time that it runs.
pub(crate) fn forget_loaded_files(folder: &Path) {
    // The file usually does not exist.
    let _ = fs::remove_file(folder.join(PROGRESS));
}

/// Whether the history in `folder` has been on since it first loaded the CSV files.
pub(crate) fn has_loaded_files(folder: &Path) -> bool {
    folder.join(PROGRESS).exists()
}

impl CsvFiles {
    /// Passes the rows of all files to `write`, unless they have been loaded. After a failure or restart, it continues
    /// with the first file that was not stored completely.
    pub(crate) fn load(&self, history: &Path, mut write: impl FnMut(&[Cdr]) -> Result<()>) -> Result<()> {
        let progress = history.join(PROGRESS);
        let last = fs::read_to_string(&progress).unwrap_or_default();
        if last == ALL {
            return Ok(());
        }
        let mut names = self.names()?;
        names.retain(|name| *name > last);
        names.sort_unstable();
        let mut rows = Vec::new();
        for (index, name) in names.iter().enumerate() {
            self.read(name, |row| {
                rows.push(row);
                if rows.len() < BATCH_ROWS {
                    return Ok(());
                }
                write(&std::mem::take(&mut rows))?;
                index.checked_sub(1).map_or(Ok(()), |done| state_file::replace(&progress, &names[done]).map_err(failed))
            })?;
        }
        write(&rows)?;
        if !names.is_empty() {
            tracing::info!(files = names.len(), "history: loaded the existing CDR files");
        }
        state_file::replace(&progress, ALL).map_err(failed)
    }

    /// Loads the files that have appeared since [`Self::load`], except the node's own. Returns whether all are loaded.
    pub(crate) fn load_added(
        &self,
        history: &Path,
        state: &mut Additions,
        mut write: impl FnMut(&[Cdr]) -> Result<()>,
    ) -> Result<bool> {
        if state.rounds_to_wait > 0 {
            state.rounds_to_wait -= 1;
            return Ok(true);
        }
        let Ok(loaded) = fs::metadata(history.join(PROGRESS)) else { return Ok(false) };
        let stamp =
            jiff::Timestamp::from_second(loaded.mtime()).map_err(failed)?.strftime("%Y%m%dT%H%M%SZ").to_string();
        let saved = fs::read_to_string(history.join(ADDED)).ok().and_then(|text| text.parse::<i64>().ok());
        let (since, names) = (saved.unwrap_or(0).max(changed_ns(&loaded)), self.names()?);
        let is_own = |name: &str| {
            let mut parts = name.rsplitn(3, '-').skip(1);
            parts.next().is_some_and(|time| time >= stamp.as_str()) && parts.next() == Some(&self.node)
        };
        let foreign = names.iter().filter(|name| !is_own(name));
        let dated =
            foreign.filter_map(|name| Some((changed_ns(&fs::metadata(self.folder.join(name)).ok()?), name.clone())));
        let mut added: Vec<_> = dated.filter(|(changed, _)| *changed > since).collect();
        added.sort_unstable();
        // They may still be being copied.
        if added != state.seen {
            state.seen = added;
            return Ok(false);
        }
        if let Some((latest, _)) = added.last() {
            let mut rows = Vec::new();
            for (_, name) in &added {
                self.read(name, |row| {
                    rows.push(row);
                    if rows.len() < BATCH_ROWS { Ok(()) } else { write(&std::mem::take(&mut rows)) }
                })?;
            }
            write(&rows)?;
            state_file::replace(&history.join(ADDED), latest.to_string()).map_err(failed)?;
            tracing::info!(files = added.len(), "history: loaded the CDR files that were added");
        }
        *state = Additions { seen: Vec::new(), rounds_to_wait: names.len() / FILES_PER_ROUND };
        Ok(true)
    }

    fn names(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.folder).map_err(failed)?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        Ok(names.filter(|name| Path::new(name).extension().is_some_and(|it| it == "csv")).collect())
    }

    fn read(&self, name: &str, mut take: impl FnMut(Cdr) -> Result<()>) -> Result<()> {
        let file = match fs::File::open(self.folder.join(name)) {
            // A collector has moved it meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            file => file.map_err(|error| failed(format!("{name}: {error}")))?,
        };
        let mut reader = csv::Reader::from_reader(file);
        let header = reader.headers().cloned().unwrap_or_default();
        let places = Column::ALL.map(|column| (column, header.iter().position(|name| name == column.name())));
        let mut skipped = 0_u64;
        for record in reader.records() {
            let row = match record {
                Err(error) if error.is_io_error() => return Err(failed(format!("{name}: {error}"))),
                Err(_) => Cdr::default(),
                Ok(record) => Cdr::from_values(places.map(|(column, place)| {
                    let value = place.and_then(|place| record.get(place)).unwrap_or_default();
                    if column.kind() == Kind::Text { (self.escape)(value) } else { Cow::Borrowed(value) }
                })),
            };
            if is_storable(&row) {
                take(row)?;
            } else {
                skipped += 1;
            }
        }
        if skipped > 0 {
            tracing::warn!(file = name, skipped, "history: a CDR file has unreadable lines; they are not loaded");
        }
        Ok(())
    }
}

/// Whether a row has the columns that place it in the history.
pub(crate) fn is_storable(row: &Cdr) -> bool {
    !row.id().is_empty() && row.time(Column::Ended).is_some()
}
