//! Loads the CSV files that a node wrote before it had a history, and archives that an operator adds later.

use crate::error::{Result, failed};
use cdr::{Cdr, Column, ColumnKind};
use std::borrow::Cow;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The file in the history's directory that names the last loaded CSV file.
const CSV_LOAD_PROGRESS_FILE: &str = "csv-loaded";
/// The contents of [`CSV_LOAD_PROGRESS_FILE`] once all files are loaded.
const ALL_CSV_LOADED_MARKER: &str = "all";
const CSV_LOAD_BATCH_ROWS: usize = crate::day::SEGMENT_ROWS;
/// The decimal places of a charge in a CDR file.
const AMOUNT_DECIMALS: usize = 6;
/// The file with the latest status change time among the added files that are loaded, in nanoseconds since 1970.
const ADDED_CSV_PROGRESS_FILE: &str = "csv-added";
/// The search for added files pauses one round for so many files in the directory.
const CSV_FILES_PER_SKIPPED_SCAN: usize = 1_000;

/// The state of the search for added files.
#[derive(Default)]
pub(crate) struct AddedCsvFileScan {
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
    let _ = fs::remove_file(folder.join(CSV_LOAD_PROGRESS_FILE));
}

/// Whether the history in `folder` has been on since it first loaded the CSV files.
pub(crate) fn has_loaded_files(folder: &Path) -> bool {
    folder.join(CSV_LOAD_PROGRESS_FILE).exists()
}

impl CsvFiles {
    /// Passes the rows of all files to `write`, unless they have been loaded. After a failure or restart, it continues
    /// with the first file that was not stored completely.
    pub(crate) fn load(&self, history: &Path, mut write: impl FnMut(&[Cdr]) -> Result<()>) -> Result<()> {
        let progress = history.join(CSV_LOAD_PROGRESS_FILE);
        let last = fs::read_to_string(&progress).unwrap_or_default();
        if last == ALL_CSV_LOADED_MARKER {
            return Ok(());
        }
        let mut names = Vec::from_iter(self.names(&["csv"])?.filter(|name| *name > last));
        names.sort_unstable();
        let mut rows = Vec::new();
        for (index, name) in names.iter().enumerate() {
            self.read(
                name,
                |_| None,
                |row| {
                    rows.push(row);
                    if rows.len() < CSV_LOAD_BATCH_ROWS {
                        return Ok(());
                    }
                    write(&std::mem::take(&mut rows))?;
                    index
                        .checked_sub(1)
                        .map_or(Ok(()), |done| state_file::replace(&progress, &names[done]).map_err(failed))
                },
            )?;
        }
        write(&rows)?;
        if !names.is_empty() {
            tracing::info!(files = names.len(), "history: loaded the existing CDR files");
        }
        state_file::replace(&progress, ALL_CSV_LOADED_MARKER).map_err(failed)
    }

    /// Loads the files that have appeared since [`Self::load`], except the node's own. Returns whether all are loaded.
    pub(crate) fn load_added(
        &self,
        history: &Path,
        state: &mut AddedCsvFileScan,
        mut write: impl FnMut(&[Cdr]) -> Result<()>,
    ) -> Result<bool> {
        if state.rounds_to_wait > 0 {
            state.rounds_to_wait -= 1;
            return Ok(true);
        }
        let Ok(loaded) = fs::metadata(history.join(CSV_LOAD_PROGRESS_FILE)) else { return Ok(false) };
        let stamp =
            jiff::Timestamp::from_second(loaded.mtime()).map_err(failed)?.strftime("%Y%m%dT%H%M%SZ").to_string();
        let saved =
            fs::read_to_string(history.join(ADDED_CSV_PROGRESS_FILE)).ok().and_then(|text| text.parse::<i64>().ok());
        let (since, names) =
            (saved.unwrap_or(0).max(changed_ns(&loaded)), self.names(&["csv", cdr::UNDECIDED_FILE_EXTENSION])?);
        let is_own = |name: &str| {
            let mut parts = name.rsplitn(3, '-').skip(1);
            parts.next().is_some_and(|time| time >= stamp.as_str()) && parts.next() == Some(&self.node)
        };
        let mut file_count = 0;
        let foreign = names.inspect(|_| file_count += 1).filter(|name| !is_own(name));
        let dated = foreign.filter_map(|name| Some((changed_ns(&fs::metadata(self.folder.join(&name)).ok()?), name)));
        let mut added: Vec<_> = dated.filter(|(changed, _)| *changed > since).collect();
        added.sort_unstable();
        // They may still be being copied.
        if added != state.seen {
            state.seen = added;
            return Ok(false);
        }
        if let Some((latest, _)) = added.last() {
            let (mut rows, mut skipped) = (Vec::new(), 0);
            for (_, name) in &added {
                skipped += self.read(name, reformatted_column, |row| {
                    rows.push(row);
                    if rows.len() < CSV_LOAD_BATCH_ROWS { Ok(()) } else { write(&std::mem::take(&mut rows)) }
                })?;
            }
            write(&rows)?;
            state_file::replace(&history.join(ADDED_CSV_PROGRESS_FILE), latest.to_string()).map_err(failed)?;
            tracing::info!(files = added.len(), skipped, "history: loaded the CDR files that were added");
        }
        *state = AddedCsvFileScan { seen: Vec::new(), rounds_to_wait: file_count / CSV_FILES_PER_SKIPPED_SCAN };
        Ok(true)
    }

    /// Without a collector the directory gains thousands of files per day, so their names must not all be kept.
    fn names(&self, extensions: &'static [&str]) -> Result<impl Iterator<Item = String>> {
        let entries = fs::read_dir(&self.folder).map_err(failed)?;
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        Ok(names
            .filter(|name| Path::new(name).extension().is_some_and(|it| extensions.iter().any(|known| it == *known))))
    }

    /// Returns the number of skipped lines, which are unreadable or have a `faulty_column`.
    fn read(
        &self,
        name: &str,
        faulty_column: fn(&Cdr) -> Option<Column>,
        mut take: impl FnMut(Cdr) -> Result<()>,
    ) -> Result<u64> {
        let file = match fs::File::open(self.folder.join(name)) {
            // A collector has moved it meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(0),
            file => file.map_err(|error| failed(format!("{name}: {error}")))?,
        };
        let mut reader = csv::Reader::from_reader(file);
        let header = reader.headers().cloned().unwrap_or_default();
        let places = Column::ALL.map(|column| (column, header.iter().position(|name| name == column.name())));
        let (mut skipped, mut first_fault) = (0_u64, None);
        for (line, record) in (2_u64..).zip(reader.records()) {
            let row = match record {
                Err(error) if error.is_io_error() => return Err(failed(format!("{name}: {error}"))),
                Err(_) => Cdr::default(),
                Ok(record) => Cdr::from_values(places.map(|(column, place)| {
                    let value = place.and_then(|place| record.get(place)).unwrap_or_default();
                    if column.kind() == ColumnKind::Text { (self.escape)(value) } else { Cow::Borrowed(value) }
                })),
            };
            let fault = match faulty_column(&row) {
                Some(column) => format!("`{}` is not written as Tandem writes it", column.name()),
                None if !is_storable(&row) => {
                    "it needs the header's columns, separated by commas, with `id` and `ended`".to_owned()
                }
                None => {
                    take(row)?;
                    continue;
                }
            };
            skipped += 1;
            first_fault.get_or_insert((line, fault));
        }
        if let Some((line, fault)) = first_fault {
            tracing::warn!(
                file = name,
                skipped,
                line,
                fault,
                "history: a CDR file has unreadable lines; they are not loaded. Add the unedited file"
            );
        }
        Ok(skipped)
    }
}

/// Whether a row has the columns that place it in the history.
pub(crate) fn is_storable(row: &Cdr) -> bool {
    !row.id().is_empty() && row.time(Column::Ended).is_some()
}

/// The first column that a spreadsheet may have reformatted or rounded. Such a row would be charged wrongly, and its
/// original would then count as known.
fn reformatted_column(row: &Cdr) -> Option<Column> {
    Column::ALL.into_iter().find(|column| {
        let (column, text) = (*column, row.get(*column));
        let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte));
        let is_intact = match (column, column.kind()) {
            (Column::SellAmount | Column::BuyAmount, _) => {
                is_decimal && text.split_once('.').is_some_and(|(_, fraction)| fraction.len() >= AMOUNT_DECIMALS)
            }
            (Column::CallerIn | Column::CalledIn | Column::CallerOut | Column::CalledOut | Column::CalledE164, _) => {
                !(text.contains("E+") && text.replace(',', ".").parse::<f64>().is_ok())
            }
            (_, ColumnKind::Decimal) => is_decimal,
            (_, ColumnKind::Integer) => row.integer(column).is_some(),
            (_, ColumnKind::Time) => row.time(column).is_some(),
            (_, ColumnKind::Boolean) => matches!(text, "true" | "false"),
            (_, ColumnKind::Text | ColumnKind::Json) => true,
        };
        !text.is_empty() && !is_intact
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_that_a_spreadsheet_has_changed_are_named() {
        for (column, original, changed) in [
            (Column::SellAmount, "-0.020000", "-0,020000"),
            (Column::BuyAmount, "0.002000", "0.00"),
            (Column::Profit, "0.020000", "2.00E-02"),
            (Column::Final, "true", "TRUE"),
            (Column::DurationMs, "1584", "1,584"),
            (Column::CalledIn, "+447700900201", "4.47701E+11"),
            (Column::Answered, "2027-01-01T16:49:46.573Z", "01.01.2027 16:49"),
        ] {
            let found = [original, changed].map(|value| reformatted_column(&Cdr::default().with(&[(column, value)])));
            assert_eq!(found, [None, Some(column)]);
        }
    }
}
