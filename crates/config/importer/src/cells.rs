//! Access to the cells of one CSV record by field, with error reporting.

use super::columns::ColumnLayout;
use super::file_errors::FileErrors;
use super::record::CsvRecord;
use super::values::{CellError, CellResult, problem};
use std::fmt::Display;

/// Placeholders that people and spreadsheets use for an empty value.
const EMPTY_PLACEHOLDERS: [&str; 6] = ["-", "--", "–", "n/a", "none", "null"];

/// Whether a cell holds a placeholder for "no value". A spreadsheet error such as `#N/A` is not one.
pub(super) fn is_nothing(text: &str) -> bool {
    EMPTY_PLACEHOLDERS.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a workbook shows a cell struck through.
pub(super) fn is_struck(text: &str) -> bool {
    text.starts_with(sheets::STRIKETHROUGH_MARKER) && text.ends_with(sheets::STRIKETHROUGH_MARKER)
}

/// The error for a row whose problems have already been reported.
pub(super) struct AlreadyReportedError;

/// The cells of a record, indexed by the import format's columns.
pub(super) struct RecordCells<'r> {
    pub(super) layout: &'r ColumnLayout,
    pub(super) record: &'r CsvRecord,
}

impl RecordCells<'_> {
    /// A cell's text; empty if the file has no such column.
    pub(super) fn text(&self, column: usize) -> &str {
        self.layout.place(column).and_then(|place| self.record.field(place)).unwrap_or_default()
    }

    /// The line on which the record begins.
    pub(super) const fn line(&self) -> u32 {
        self.record.line
    }

    /// Parses an optional cell. `None` if the column is missing, or the cell is empty or holds a placeholder.
    pub(super) fn get<T>(
        &self,
        column: usize,
        errors: &mut FileErrors,
        read: impl FnOnce(&str) -> CellResult<T>,
    ) -> Result<Option<T>, AlreadyReportedError> {
        self.read(self.layout.place(column), errors, read, &EMPTY_PLACEHOLDERS)
    }

    /// Like [`RecordCells::need`], for one of several columns of a field.
    pub(super) fn need_at<T>(
        &self,
        place: usize,
        errors: &mut FileErrors,
        read: impl FnOnce(&str) -> CellResult<T>,
    ) -> Result<T, AlreadyReportedError> {
        self.read(Some(place), errors, read, &[])?.ok_or_else(|| {
            let header = &self.layout.headers[place];
            errors.cell(self.line(), place, header, "the cell is empty".into(), "fill it in".into());
            AlreadyReportedError
        })
    }

    /// Like [`RecordCells::get`]. `nothing` lists the placeholders, which apply only if parsing fails.
    fn read<T>(
        &self,
        place: Option<usize>,
        errors: &mut FileErrors,
        read: impl FnOnce(&str) -> CellResult<T>,
        nothing: &[&str],
    ) -> Result<Option<T>, AlreadyReportedError> {
        let Some(place) = place else { return Ok(None) };
        let text = self.record.field(place).unwrap_or_default();
        if text.is_empty() {
            return Ok(None);
        }
        let read = match text {
            sheets::FORMULA_PLACEHOLDER => problem(
                "the formula has no stored result",
                "open the workbook in a spreadsheet, recalculate all cells and save it again",
            ),
            _ if is_struck(text) => problem("the cell is struck through", "remove the row or the strikethrough"),
            _ => read(text),
        };
        match read {
            Ok(value) => Ok(Some(value)),
            Err(_) if nothing.iter().any(|word| word.eq_ignore_ascii_case(text)) => Ok(None),
            Err(CellError { what, hint, answers }) => {
                errors.cell(self.line(), place, &self.layout.headers[place], what, hint);
                errors.offer(answers);
                Err(AlreadyReportedError)
            }
        }
    }

    /// Parses a required cell.
    pub(super) fn need<T>(
        &self,
        column: usize,
        errors: &mut FileErrors,
        read: impl FnOnce(&str) -> CellResult<T>,
    ) -> Result<T, AlreadyReportedError> {
        if let Some(value) = self.read(self.layout.place(column), errors, read, &[])? {
            return Ok(value);
        }
        self.wrong(column, errors, "the cell is empty", "fill it in");
        Err(AlreadyReportedError)
    }

    /// Reports a row whose key already appeared on an earlier line.
    pub(super) fn twice(&self, column: usize, errors: &mut FileErrors, key: impl Display, first: u32) {
        let what = format!("{key} is a duplicate of line {first}");
        self.wrong(column, errors, what, "remove one of the lines");
    }

    /// Reports an error in this column's cell that results from its combination with other cells.
    pub(super) fn wrong(&self, column: usize, errors: &mut FileErrors, what: impl Display, hint: &str) {
        match self.layout.place(column) {
            Some(place) => {
                errors.cell(self.line(), place, &self.layout.headers[place], what.to_string(), hint.into());
            }
            None => errors.line(self.line(), what.to_string(), hint.into()),
        }
    }
}
