//! Reads exported CSV files for `tandem cdr` and the API, in write order. A reader keeps a cursor ([`FileCursor`]), so
//! it sees every row exactly once, regardless of when the call ended.

use super::{csv_file, other_charges};
use csv::StringRecord;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, Instant};

/// The approximate bytes that the column names add to each row of a response.
const COLUMN_NAME_BYTES_PER_ROW: usize = 800;
/// The fewest digits for which a number filter also matches the end of a phone number. Users often omit the country
/// code or add leading zeros.
const MIN_NUMBER_SUFFIX_DIGITS: usize = 6;

/// One row, as a map from column name to value.
pub type RowByColumnName = BTreeMap<String, String>;

/// A row filter. Unset fields match everything.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Matches rows that ended at or after this time: RFC 3339 in UTC with milliseconds, like the `ended` column.
    pub since: Option<String>,
    /// Matches rows that ended before this time, in the same format as `since`.
    pub until: Option<String>,
    /// Matches the ingress or egress trunk.
    pub trunk: Option<String>,
    /// Matches rows with this ingress, egress or paying account.
    pub account: Option<String>,
    /// Matches rows charged to this account.
    pub payer: Option<String>,
    /// Matches rows of attempts sent to this trunk.
    pub carrier: Option<String>,
    /// Matches rows with this calling or called number, as received or as sent.
    pub number: Option<String>,
    /// Only unanswered calls.
    pub failed: bool,
    /// Maximum number of rows.
    pub limit: usize,
}

/// A reader's cursor in one node's files.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct FileCursor {
    /// The file's sort key: the time and sequence number in its name.
    file: String,
    /// The byte offset of the next row; 0 for the first.
    byte: u64,
}

impl FileCursor {
    /// A cursor before all rows written at or after `time` (RFC 3339 in UTC).
    #[must_use]
    pub fn since(time: &str) -> Self {
        Self { file: csv_file::file_timestamp(time), byte: 0 }
    }

    /// When its file was written, in RFC 3339; `None` before the first file.
    #[must_use]
    pub fn file_time(&self) -> Option<String> {
        time_of(&self.file)
    }
}

impl fmt::Display for FileCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.file, self.byte)
    }
}

impl FromStr for FileCursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (file, byte) = text.rsplit_once('.').ok_or(())?;
        let is_name = file.bytes().all(|sign| sign.is_ascii_digit() || matches!(sign, b'T' | b'Z' | b'-'));
        let byte = byte.parse().map_err(|_| ())?;
        if is_name { Ok(Self { file: file.to_owned(), byte }) } else { Err(()) }
    }
}

/// A page of rows and the cursor to continue from.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RowPage {
    /// The rows in write order, each with the cursor after it.
    pub rows: Vec<(RowByColumnName, FileCursor)>,
    /// The cursor after everything scanned.
    pub end: FileCursor,
    /// Whether more rows may follow.
    pub more: bool,
    /// The time back to which a search for the newest rows got, if it ran out of time.
    pub searched_since: Option<String>,
}

/// The newest matching rows, in write order.
///
/// # Errors
/// Fails if the directory cannot be read or a file is damaged.
pub fn read_newest_rows(folder: &Path, filter: &Filter) -> io::Result<Vec<RowByColumnName>> {
    Ok(read_newest_page(folder, filter, PageBudget::UNLIMITED)?.rows.into_iter().map(|(row, _)| row).collect())
}

/// The limits of one page. It gets further than the previous page however small they are.
#[derive(Clone, Copy, Debug)]
pub struct PageBudget {
    /// The approximate size of the rows.
    pub bytes: usize,
    /// No further file is searched after this long.
    pub time: Duration,
}

impl PageBudget {
    /// Only [`Filter::limit`] applies.
    pub const UNLIMITED: Self = Self { bytes: usize::MAX, time: Duration::MAX };
}

/// The next matching rows after a cursor.
///
/// # Errors
/// As [`read_newest_rows`].
pub fn read_page_after(folder: &Path, from: &FileCursor, filter: &Filter, budget: PageBudget) -> io::Result<RowPage> {
    read_files(list_files_from(folder, &from.file)?, from, filter, budget)
}

fn read_files(
    files: Vec<(String, PathBuf)>,
    from: &FileCursor,
    filter: &Filter,
    budget: PageBudget,
) -> io::Result<RowPage> {
    let began = Instant::now();
    let mut part = RowPage { end: from.clone(), ..RowPage::default() };
    let mut room = RemainingPageCapacity { rows: filter.limit, bytes: budget.bytes };
    for (place, path) in files.into_iter().filter(|(place, _)| *place >= from.file) {
        let begin = if place == from.file { from.byte } else { 0 };
        let is_late = part.end != *from && began.elapsed() >= budget.time;
        part.more = is_late
            || match part.read_file(&path, &FileCursor { file: place, byte: begin }, filter, &mut room) {
                // The file was collected meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                is_whole => !is_whole?,
            };
        if part.more {
            break;
        }
    }
    Ok(part)
}

/// The first page of the newest `filter.limit` matching rows.
///
/// # Errors
/// As [`read_newest_rows`].
pub fn read_newest_page(folder: &Path, filter: &Filter, budget: PageBudget) -> io::Result<RowPage> {
    let files = list_files_from(folder, "")?;
    let began = Instant::now();
    let mut left = filter.limit.max(1);
    let mut from = FileCursor::default();
    let mut searched_since = None;
    let since = filter.since.as_deref().map(csv_file::file_timestamp);
    // Only these are read again: the files with matches, and the last one for the cursor.
    let mut needed = Vec::new();
    for (place, path) in files.into_iter().rev() {
        // A file holds only rows that ended before the time in its name.
        if left == 0 || since.as_ref().is_some_and(|since| place < *since) {
            break;
        }
        if !needed.is_empty() && began.elapsed() >= budget.time {
            searched_since = time_of(&place);
            break;
        }
        let begins = match matching_row_offsets(&path, filter) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            begins => begins?,
        };
        if needed.is_empty() || !begins.is_empty() {
            let byte = begins.get(begins.len().saturating_sub(left)).copied().unwrap_or(0);
            from = FileCursor { file: place.clone(), byte };
            left = left.saturating_sub(begins.len());
            needed.push((place, path));
        }
    }
    needed.reverse();
    Ok(RowPage { searched_since, ..read_files(needed, &from, filter, budget)? })
}

/// The time in the name of the oldest file, and the number of its first row.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn find_oldest_file(folder: &Path) -> io::Result<Option<(String, u64)>> {
    let first = unsorted_files(folder)?.min();
    Ok(first.and_then(|(place, _)| Some((time_of(&place)?, place.split_once('-')?.1.parse().ok()?))))
}

/// The time in a file's sort key, in RFC 3339.
fn time_of(place: &str) -> Option<String> {
    let part = |from: usize, to: usize| place.get(from..to);
    let date = [part(0, 4)?, part(4, 6)?, part(6, 8)?];
    let time = [part(9, 11)?, part(11, 13)?, part(13, 15)?];
    Some(format!("{}T{}Z", date.join("-"), time.join(":")))
}

/// The exported files with their sort keys. Files of different nodes in one directory may have the same key.
fn unsorted_files(folder: &Path) -> io::Result<impl Iterator<Item = (String, PathBuf)> + use<>> {
    let paths = fs::read_dir(folder)?.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    Ok(paths.filter_map(|path| Some((csv_file::file_sort_key(&path)?.to_owned(), path))))
}

/// At least the files from the key `from` on, in order. A suffix makes equal keys distinct.
fn list_files_from(folder: &Path, from: &str) -> io::Result<Vec<(String, PathBuf)>> {
    let is_wanted = |place: &str| place >= from || from.starts_with(place);
    let mut files: Vec<_> = unsorted_files(folder)?.filter(|(place, _)| is_wanted(place)).collect();
    files.sort_unstable();
    let mut former = String::new();
    let mut alike = 0;
    for (place, _) in &mut files {
        if *place == former {
            alike += 1;
            place.push_str(&format!("-{alike}"));
        } else {
            former = place.clone();
            alike = 0;
        }
    }
    Ok(files)
}

/// How many more rows and bytes a response may contain.
struct RemainingPageCapacity {
    rows: usize,
    bytes: usize,
}

impl RowPage {
    /// Reads a file from a cursor; returns `false` if the response fills up before the end.
    fn read_file(
        &mut self,
        path: &Path,
        from: &FileCursor,
        filter: &Filter,
        room: &mut RemainingPageCapacity,
    ) -> io::Result<bool> {
        let (mut reader, wanted) = open_file_at(path, from.byte, filter)?;
        let mut row = StringRecord::new();
        while reader.read_record(&mut row)? {
            let behind = FileCursor { file: from.file.clone(), byte: reader.position().byte() };
            if wanted.matches_row(&row) {
                let bytes = row.as_slice().len() + COLUMN_NAME_BYTES_PER_ROW;
                if room.rows == 0 || bytes > room.bytes && !self.rows.is_empty() {
                    return Ok(false);
                }
                room.rows -= 1;
                room.bytes = room.bytes.saturating_sub(bytes);
                self.rows.push((wanted.row_by_column_name(&row), behind.clone()));
            }
            self.end = behind;
        }
        Ok(true)
    }
}

/// The byte offset of each matching row in a file.
fn matching_row_offsets(path: &Path, filter: &Filter) -> io::Result<Vec<u64>> {
    let (mut reader, wanted) = open_file_at(path, 0, filter)?;
    let mut begins = Vec::new();
    let mut row = StringRecord::new();
    while reader.read_record(&mut row)? {
        if wanted.matches_row(&row) {
            begins.extend(row.position().map(csv::Position::byte));
        }
    }
    Ok(begins)
}

fn open_file_at<'f>(path: &Path, byte: u64, filter: &'f Filter) -> io::Result<(csv::Reader<File>, ResolvedFilter<'f>)> {
    let mut reader = csv::Reader::from_reader(File::open(path)?);
    let header = reader.headers()?.clone();
    if byte > 0 {
        let mut place = csv::Position::new();
        place.set_byte(byte);
        reader.seek(place)?;
    }
    Ok((reader, ResolvedFilter::new(header, filter)))
}

/// A filter with its column indices resolved for one file.
struct ResolvedFilter<'f> {
    header: StringRecord,
    filter: &'f Filter,
    number: Option<String>,
    ended: Option<usize>,
    answered: Option<usize>,
    closes: Option<usize>,
    trunks: [Option<usize>; 2],
    accounts: [Option<usize>; 4],
    payer: Option<usize>,
    other_charges: Option<usize>,
    carrier: Option<usize>,
    numbers: [Option<usize>; 6],
}

impl<'f> ResolvedFilter<'f> {
    fn new(header: StringRecord, filter: &'f Filter) -> Self {
        let at = |name: &str| header.iter().position(|column| column == name);
        Self {
            number: filter.number.as_deref().map(significant_digits),
            ended: at("ended"),
            answered: at("answered"),
            closes: at("final"),
            trunks: ["ingress_trunk", "egress_trunk"].map(at),
            accounts: ["ingress_account", "egress_account", "payer", "did_account"].map(at),
            payer: at("payer"),
            other_charges: at(other_charges::OTHER_CHARGES_COLUMN),
            carrier: at("egress_trunk"),
            numbers: ["caller_in", "called_in", "caller_out", "called_out", "did", "caller_shown"].map(at),
            header,
            filter,
        }
    }

    fn matches_row(&self, row: &StringRecord) -> bool {
        let filter = self.filter;
        let value = |at: Option<usize>| at.and_then(|at| row.get(at)).unwrap_or_default();
        let is_any = |wanted: &Option<String>, places: &[Option<usize>]| {
            wanted.as_deref().is_none_or(|wanted| places.iter().any(|at| value(*at) == wanted))
        };
        let has_other_charge = |account: &Option<String>| {
            account.as_deref().is_some_and(|name| !other_charges::paid_by(value(self.other_charges), name).is_empty())
        };
        filter.since.as_deref().is_none_or(|since| value(self.ended) >= since)
            && filter.until.as_deref().is_none_or(|until| value(self.ended) < until)
            && is_any(&filter.trunk, &self.trunks)
            && (is_any(&filter.account, &self.accounts) || has_other_charge(&filter.account))
            && (is_any(&filter.payer, &[self.payer]) || has_other_charge(&filter.payer))
            && is_any(&filter.carrier, &[self.carrier])
            && (!filter.failed || value(self.closes) == "true" && value(self.answered).is_empty())
            && self.number.as_deref().is_none_or(|wanted| {
                self.numbers
                    .iter()
                    .any(|at| is_number(value(*at), wanted) || Some(value(*at)) == filter.number.as_deref())
            })
    }

    fn row_by_column_name(&self, row: &StringRecord) -> RowByColumnName {
        self.header.iter().zip(row).map(|(column, value)| (column.to_owned(), value.to_owned())).collect()
    }
}

/// A number's digits without leading zeros (international or trunk prefix).
fn significant_digits(number: &str) -> String {
    let digits: String = number.chars().filter(char::is_ascii_digit).collect();
    digits.trim_start_matches('0').to_owned()
}

/// Whether a value matches the wanted number, ignoring any prefix.
fn is_number(value: &str, wanted: &str) -> bool {
    let mut there = value.bytes().rev().filter(u8::is_ascii_digit);
    !wanted.is_empty()
        && wanted.bytes().rev().all(|digit| there.next() == Some(digit))
        && (wanted.len() >= MIN_NUMBER_SUFFIX_DIGITS || there.all(|digit| digit == b'0'))
}
