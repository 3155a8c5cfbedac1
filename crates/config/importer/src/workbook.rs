//! Chooses the sheet of a workbook to import. Some senders put rates on one sheet and prefixes on another: those two
//! are joined on the columns that they share.

use super::columns::{ColumnLayout, FileSchema};
use super::file_errors::{FileErrors, begin};
use super::header_search::{DetectedHeader, open};
use super::record::{CsvParser, CsvRecord, MAX_CSV_RECORD_BYTES};
use sheets::{MAX_WORKBOOK_TEXT_BYTES, ReadError, Sheet, Workbook};
use std::borrow::Cow;
use std::collections::HashMap;
use std::path::Path;

/// The most shared columns that a join compares.
const MAX_SHEET_JOIN_COLUMNS: usize = 8;

/// The table to import.
pub(super) struct SelectedSheet<'b> {
    pub(super) name: &'b str,
    pub(super) text: Cow<'b, str>,
    /// The other sheets, except complete tables that the operator did not choose. They may hold terms that apply to the
    /// rows.
    pub(super) others: Vec<OtherSheet<'b>>,
}

/// A sheet whose text is not imported as rows.
pub(super) struct OtherSheet<'b> {
    pub(super) sheet: &'b Sheet,
    /// The line of this sheet's header, if its table was joined to the imported sheet.
    joined_at: Option<u32>,
}

impl OtherSheet<'_> {
    /// Visits the lines that are not part of a table, until `visit` returns false. Returns the number of a line that is
    /// too long.
    pub(super) fn each_note(&self, mut visit: impl FnMut(&CsvRecord) -> bool) -> Result<(), u32> {
        each(&self.sheet.text, 1, |record, _| {
            let is_table = self.joined_at.is_some_and(|header| record.line >= header) && record.written().count() > 1;
            record.is_blank() || is_table || visit(record)
        })
    }
}

/// A sheet whose header was found.
struct CandidateSheet<'b> {
    sheet: &'b Sheet,
    opening: DetectedHeader,
    layout: ColumnLayout,
    /// The required fields for which the sheet has no column.
    lacks: Vec<usize>,
}

/// Chooses the sheet to import: the one named `wanted`, or else the only one that has all required columns.
pub(super) fn choose<'b>(
    schema: &FileSchema,
    settle: fn(&mut ColumnLayout),
    given: &[usize],
    wanted: Option<&str>,
    book: &'b Workbook,
) -> Result<SelectedSheet<'b>, ReadError> {
    let is_meant = |sheet: &Sheet| wanted.is_none_or(|wanted| wanted.to_lowercase() == sheet.name.to_lowercase());
    let Some(first) = book.sheets.iter().find(|sheet| is_meant(sheet)) else {
        let what = format!("the workbook has no sheet `{}`", wanted.unwrap_or_default());
        return Err(ReadError::new(what, format!("choose one of {}, or unhide it", names(book.sheets.iter()))));
    };
    let tables: Vec<CandidateSheet<'b>> =
        book.sheets.iter().filter_map(|sheet| find(schema, settle, given, sheet)).collect();
    let chosen = |sheet: &'b Sheet, text: Cow<'b, str>, joined: Option<&CandidateSheet<'b>>| {
        let is_table =
            |other: &Sheet| tables.iter().any(|table| std::ptr::eq(table.sheet, other) && table.lacks.is_empty());
        let other = |sheet: &'b Sheet| {
            let joined = joined.filter(|joined| std::ptr::eq(joined.sheet, sheet));
            OtherSheet { sheet, joined_at: joined.map(|joined| joined.opening.header.line) }
        };
        let others = book.sheets.iter().filter(|other| !std::ptr::eq(*other, sheet) && !is_table(other));
        SelectedSheet { name: &sheet.name, text, others: others.map(other).collect() }
    };
    let meant = || tables.iter().filter(|table| is_meant(table.sheet));
    let complete: Vec<&'b Sheet> = meant().filter(|table| table.lacks.is_empty()).map(|table| table.sheet).collect();
    match complete[..] {
        [sheet] => return Ok(chosen(sheet, Cow::Borrowed(&sheet.text), None)),
        [] => {}
        _ => {
            let what = format!("several sheets have a table to import: {}", names(complete.into_iter()));
            return Err(ReadError::new(what, "choose one with --sheet NAME"));
        }
    }
    for left in meant() {
        if let Some(join) = tables.iter().find_map(|right| SheetJoin::of(left, right)) {
            return Ok(chosen(left.sheet, Cow::Owned(join.text()?), Some(join.right)));
        }
    }
    // The sheet that lacks the fewest columns gives the most useful error.
    let sheet = meant().min_by_key(|table| table.lacks.len()).map_or(first, |table| table.sheet);
    Ok(chosen(sheet, Cow::Borrowed(&sheet.text), None))
}

fn names<'s>(sheets: impl Iterator<Item = &'s Sheet>) -> String {
    sheets.map(|sheet| format!("`{}`", begin(&sheet.name))).collect::<Vec<_>>().join(", ")
}

fn find<'b>(
    schema: &FileSchema,
    settle: fn(&mut ColumnLayout),
    given: &[usize],
    sheet: &'b Sheet,
) -> Option<CandidateSheet<'b>> {
    let opening = open(schema, sheet.text.as_bytes()).ok()?;
    let layout = ColumnLayout::read(schema, &opening.header, settle, &[], &mut FileErrors::of(Path::new("")));
    let needed: Vec<usize> =
        (0..schema.columns.len()).filter(|at| schema.columns[*at].needed && !given.contains(at)).collect();
    Some(CandidateSheet { sheet, opening, lacks: layout.lacks(&needed), layout })
}

/// A join of two sheets: the rows of `left`, extended by the other columns of the matching rows of `right`.
struct SheetJoin<'j, 'b> {
    left: &'j CandidateSheet<'b>,
    right: &'j CandidateSheet<'b>,
    /// The indices of the shared columns, left and right.
    keys: Vec<(usize, usize)>,
    /// The indices of the other columns of `right`.
    taken: Vec<usize>,
}

impl<'j, 'b> SheetJoin<'j, 'b> {
    fn of(left: &'j CandidateSheet<'b>, right: &'j CandidateSheet<'b>) -> Option<Self> {
        let [missing] = left.lacks[..] else { return None };
        right.layout.place(missing)?;
        let ours: Vec<String> = left.layout.headers.iter().map(|header| header.to_lowercase()).collect();
        let (mut keys, mut taken) = (Vec::new(), Vec::new());
        for (theirs, header) in right.layout.headers.iter().map(|header| header.to_lowercase()).enumerate() {
            // Each sheet numbers its own rows.
            if matches!(&*header, "" | "#" | "no" | "no." | "nr" | "nr.") {
                continue;
            }
            match ours.iter().position(|ours| *ours == header).filter(|_| keys.len() < MAX_SHEET_JOIN_COLUMNS) {
                Some(ours) => keys.push((ours, theirs)),
                None => taken.push(theirs),
            }
        }
        (!keys.is_empty()).then_some(Self { left, right, keys, taken })
    }

    fn text(&self) -> Result<String, ReadError> {
        let too_large =
            || ReadError::new("the two sheets are too large to join", "put rates and prefixes on one sheet");
        let values = self.values().ok_or_else(too_large)?;
        let (titles, rows) = self.left.sheet.text.split_at(self.left.opening.end);
        let mut text = titles.trim_end_matches('\n').to_owned();
        extend(&mut text, self.taken.iter().map(|place| &*self.right.layout.headers[*place]));
        let result = each(rows, self.left.opening.next_line, |record, line| {
            text.push_str(line);
            let found = values.get(&key(record, self.keys.iter().map(|(ours, _)| *ours)));
            extend(&mut text, (0..self.taken.len()).map(|at| found.map_or("", |cells| &cells[at])));
            text.len() <= MAX_WORKBOOK_TEXT_BYTES
        });
        if result.is_ok() && text.len() <= MAX_WORKBOOK_TEXT_BYTES { Ok(text) } else { Err(too_large()) }
    }

    /// The cells that the right sheet adds, indexed by the values of the shared columns. Different values of one key
    /// are listed with semicolons: that is valid for prefixes, and an error for a price, date or increment.
    fn values(&self) -> Option<HashMap<String, Vec<String>>> {
        let (mut values, mut bytes) = (HashMap::<String, Vec<String>>::new(), 0);
        let result = each(&self.right.sheet.text[self.right.opening.end..], 1, |record, _| {
            let cells =
                values.entry(key(record, self.keys.iter().map(|(_, theirs)| *theirs))).or_insert_with_key(|key| {
                    bytes += key.len() + (self.taken.len() + 3) * size_of::<String>();
                    vec![String::new(); self.taken.len()]
                });
            for (cell, place) in cells.iter_mut().zip(&self.taken) {
                let value = record.field(*place).unwrap_or_default();
                if !value.is_empty() && cell != value && cell.len() <= MAX_CSV_RECORD_BYTES {
                    cell.extend([if cell.is_empty() { "" } else { "; " }, value]);
                    bytes += value.len() + 2;
                }
            }
            bytes <= MAX_WORKBOOK_TEXT_BYTES
        });
        (result.is_ok() && bytes <= MAX_WORKBOOK_TEXT_BYTES).then_some(values)
    }
}

/// Appends cells to a line and ends it.
fn extend<'c>(text: &mut String, cells: impl Iterator<Item = &'c str>) {
    cells.for_each(|cell| text.extend([",\"", &cell.replace('"', "\"\""), "\""]));
    text.push('\n');
}

fn key(record: &CsvRecord, places: impl Iterator<Item = usize>) -> String {
    places.map(|at| record.field(at).unwrap_or_default().to_lowercase()).collect::<Vec<_>>().join("\n")
}

/// Visits each record of a sheet's text with its line, until `visit` returns false. Returns the number of a line that
/// is too long.
fn each(text: &str, first_line: u32, mut visit: impl FnMut(&CsvRecord, &str) -> bool) -> Result<(), u32> {
    let mut records = CsvParser::new(b',', first_line);
    for line in text.split_inclusive('\n') {
        let number = records.line();
        if let Some(record) = records.next(&mut line.as_bytes()).map_err(|_| number)?
            && !visit(record, line.trim_end_matches('\n'))
        {
            break;
        }
    }
    Ok(())
}
