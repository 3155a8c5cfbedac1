//! Reads closed files back, for `tandem cdr` and the API: in the order in which their rows were written. A reader keeps its [`Place`],
//! so it misses none and gets none twice, whenever a call has ended of which a row tells.

use super::csv_file;
use csv::StringRecord;
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

/// Rows looked at for one answer at the most: a trunk that had no call for a year is no reason to read the year.
const SCANNED: usize = 500_000;
/// Bytes that the names of the columns take beside what is in them.
const NAMES: usize = 800;
/// Digits from which on the end of a number stands for all of it: people leave the country out, or write its zeros.
const DIGITS: usize = 6;

/// One row: column to text.
pub type Columns = BTreeMap<String, String>;

/// Which rows. What is absent lets all pass.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Ended at or after this time: RFC 3339 in UTC with milliseconds, as the column `ended` writes it.
    pub since: Option<String>,
    /// Ended before this time, written alike.
    pub until: Option<String>,
    /// Of this ingress or egress trunk.
    pub trunk: Option<String>,
    /// Of this ingress, egress or paying account.
    pub account: Option<String>,
    /// Charged to this account.
    pub payer: Option<String>,
    /// Sent to this trunk.
    pub carrier: Option<String>,
    /// From or to this number, as received or as sent.
    pub number: Option<String>,
    /// Only calls that nobody answered.
    pub failed: bool,
    /// At most so many.
    pub limit: usize,
}

/// Behind which row a reader is, among the files of one node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Place {
    /// What the files sort by: the time and the number in the name.
    file: String,
    /// Where the next row begins; 0 for the first.
    byte: u64,
}

impl Place {
    /// Before all rows that were written at this time or later: RFC 3339 in UTC.
    #[must_use]
    pub fn since(time: &str) -> Self {
        Self { file: csv_file::stamp(time), byte: 0 }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.file, self.byte)
    }
}

impl FromStr for Place {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (file, byte) = text.rsplit_once('.').ok_or(())?;
        let is_name = file.bytes().all(|sign| sign.is_ascii_digit() || matches!(sign, b'T' | b'Z' | b'-'));
        let byte = byte.parse().map_err(|_| ())?;
        if is_name { Ok(Self { file: file.to_owned(), byte }) } else { Err(()) }
    }
}

/// Some rows, and where to go on.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Part {
    /// In the order of writing, each with the place behind it.
    pub rows: Vec<(Columns, Place)>,
    /// Behind everything that was looked at.
    pub end: Place,
    /// There may be more from there on.
    pub more: bool,
}

/// The newest rows that fit, in the order of writing.
///
/// # Errors
/// The folder cannot be read, or a file in it is damaged.
pub fn rows(folder: &Path, filter: &Filter) -> io::Result<Vec<Columns>> {
    let part = after(folder, &newest(folder, filter)?, filter, usize::MAX)?;
    Ok(part.rows.into_iter().map(|(row, _)| row).collect())
}

/// The next rows that fit from a place on, of about so many bytes.
///
/// # Errors
/// As [`rows`].
pub fn after(folder: &Path, from: &Place, filter: &Filter, bytes: usize) -> io::Result<Part> {
    let mut part = Part { end: from.clone(), ..Part::default() };
    let mut room = Room { rows: filter.limit, bytes, scanned: 0 };
    for (place, path) in files(folder)?.into_iter().filter(|(place, _)| *place >= from.file) {
        let begin = if place == from.file { from.byte } else { 0 };
        match part.read(&path, &Place { file: place, byte: begin }, filter, &mut room) {
            // Somebody collected it meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => {
                if !read? {
                    part.more = true;
                    break;
                }
            }
        }
    }
    Ok(part)
}

/// The place before the newest rows that fit, as many as the filter allows; before all of them, if there are fewer.
///
/// # Errors
/// As [`rows`].
pub fn newest(folder: &Path, filter: &Filter) -> io::Result<Place> {
    let (mut left, mut scanned, mut first) = (filter.limit, 0, Place::default());
    let since = filter.since.as_deref().map(csv_file::stamp);
    for (place, path) in files(folder)?.into_iter().rev() {
        // A file holds only rows that ended before it was named.
        if since.as_ref().is_some_and(|since| place < *since) || scanned >= SCANNED {
            break;
        }
        let begins = match begins(&path, filter, &mut scanned) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            begins => begins?,
        };
        if let Some(byte) = begins.len().checked_sub(left.max(1)).and_then(|first| begins.get(first)) {
            return Ok(Place { file: place, byte: *byte });
        }
        left -= begins.len();
        first = Place { file: place, byte: 0 };
    }
    Ok(first)
}

/// The time in the name of the oldest file, and the number of its first row.
pub(crate) fn oldest(folder: &Path) -> io::Result<Option<(String, u64)>> {
    let first = files(folder)?.into_iter().next();
    Ok(first.and_then(|(place, _)| {
        let (stamp, number) = place.split_once('-')?;
        let part = |from: usize, to: usize| stamp.get(from..to);
        let (date, time) = ([part(0, 4)?, part(4, 6)?, part(6, 8)?], [part(9, 11)?, part(11, 13)?, part(13, 15)?]);
        Some((format!("{}T{}Z", date.join("-"), time.join(":")), number.parse().ok()?))
    }))
}

/// The closed files in their order, with what they sort by. Where files of several nodes lie together, two may be named alike.
fn files(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let paths = fs::read_dir(folder)?.filter_map(|entry| entry.ok().map(|entry| entry.path()));
    let mut files: Vec<_> = paths.filter_map(|path| Some((csv_file::place(&path)?.to_owned(), path))).collect();
    files.sort_unstable();
    let (mut former, mut alike) = (String::new(), 0);
    for (place, _) in &mut files {
        if *place == former {
            alike += 1;
            place.push_str(&format!("-{alike}"));
        } else {
            (former, alike) = (place.clone(), 0);
        }
    }
    Ok(files)
}

/// What an answer may still take.
struct Room {
    rows: usize,
    bytes: usize,
    scanned: usize,
}

impl Part {
    /// Reads a file from a place on; `false` if the answer is full before its end.
    fn read(&mut self, path: &Path, from: &Place, filter: &Filter, room: &mut Room) -> io::Result<bool> {
        let (mut reader, wanted) = open(path, from.byte, filter)?;
        let mut row = StringRecord::new();
        while reader.read_record(&mut row)? {
            let behind = Place { file: from.file.clone(), byte: reader.position().byte() };
            if wanted.fits(&row) {
                let bytes = row.as_slice().len() + NAMES;
                if room.rows == 0 || bytes > room.bytes && !self.rows.is_empty() {
                    return Ok(false);
                }
                (room.rows, room.bytes) = (room.rows - 1, room.bytes.saturating_sub(bytes));
                self.rows.push((wanted.columns(&row), behind.clone()));
            }
            self.end = behind;
            room.scanned += 1;
            if room.scanned >= SCANNED {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Where each row of a file begins that fits.
fn begins(path: &Path, filter: &Filter, scanned: &mut usize) -> io::Result<Vec<u64>> {
    let (mut reader, wanted) = open(path, 0, filter)?;
    let (mut begins, mut row) = (Vec::new(), StringRecord::new());
    while reader.read_record(&mut row)? {
        *scanned += 1;
        if wanted.fits(&row) {
            begins.extend(row.position().map(csv::Position::byte));
        }
    }
    Ok(begins)
}

fn open<'f>(path: &Path, byte: u64, filter: &'f Filter) -> io::Result<(csv::Reader<File>, Wanted<'f>)> {
    let mut reader = csv::Reader::from_reader(File::open(path)?);
    let header = reader.headers()?.clone();
    if byte > 0 {
        let mut place = csv::Position::new();
        place.set_byte(byte);
        reader.seek(place)?;
    }
    Ok((reader, Wanted::new(header, filter)))
}

/// A filter with the places of its columns in one file.
struct Wanted<'f> {
    header: StringRecord,
    filter: &'f Filter,
    number: Option<String>,
    ended: Option<usize>,
    answered: Option<usize>,
    closes: Option<usize>,
    trunks: [Option<usize>; 2],
    accounts: [Option<usize>; 3],
    payer: Option<usize>,
    carrier: Option<usize>,
    numbers: [Option<usize>; 4],
}

impl<'f> Wanted<'f> {
    fn new(header: StringRecord, filter: &'f Filter) -> Self {
        let at = |name: &str| header.iter().position(|column| column == name);
        Self {
            number: filter.number.as_deref().map(digits),
            ended: at("ended"),
            answered: at("answered"),
            closes: at("final"),
            trunks: ["ingress_trunk", "egress_trunk"].map(at),
            accounts: ["ingress_account", "egress_account", "payer"].map(at),
            payer: at("payer"),
            carrier: at("egress_trunk"),
            numbers: ["caller_in", "called_in", "caller_out", "called_out"].map(at),
            header,
            filter,
        }
    }

    fn fits(&self, row: &StringRecord) -> bool {
        let filter = self.filter;
        let value = |at: Option<usize>| at.and_then(|at| row.get(at)).unwrap_or_default();
        let is_any = |wanted: &Option<String>, places: &[Option<usize>]| {
            wanted.as_deref().is_none_or(|wanted| places.iter().any(|at| value(*at) == wanted))
        };
        filter.since.as_deref().is_none_or(|since| value(self.ended) >= since)
            && filter.until.as_deref().is_none_or(|until| value(self.ended) < until)
            && is_any(&filter.trunk, &self.trunks)
            && is_any(&filter.account, &self.accounts)
            && is_any(&filter.payer, &[self.payer])
            && is_any(&filter.carrier, &[self.carrier])
            && (!filter.failed || value(self.closes) == "true" && value(self.answered).is_empty())
            && self.number.as_deref().is_none_or(|wanted| {
                self.numbers
                    .iter()
                    .any(|at| is_number(value(*at), wanted) || Some(value(*at)) == filter.number.as_deref())
            })
    }

    fn columns(&self, row: &StringRecord) -> Columns {
        self.header.iter().zip(row).map(|(column, value)| (column.to_owned(), value.to_owned())).collect()
    }
}

/// The digits of a number without the zeros before it: of those that dial out, and of a country's own.
fn digits(number: &str) -> String {
    let digits: String = number.chars().filter(char::is_ascii_digit).collect();
    digits.trim_start_matches('0').to_owned()
}

/// Whether a column has this number, with whatever stands before it.
fn is_number(value: &str, wanted: &str) -> bool {
    let there = digits(value);
    !wanted.is_empty() && (there == wanted || wanted.len() >= DIGITS && there.ends_with(wanted))
}
