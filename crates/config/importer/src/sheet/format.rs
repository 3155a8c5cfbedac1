//! What an import format must provide to read a file.

use crate::cells::RecordCells;
use crate::columns::{ColumnLayout, FieldSpec};
use crate::file_errors::FileErrors;
use crate::list::InterpretationReport;
use crate::preview::FilePreview;
use crate::survey::ColumnSurvey;
use schema::SourceLine;
use schema::import_options::ImportOptions;
use std::path::Path;
use std::sync::Arc;

/// An import format: turns the records of one kind of file into rows.
pub(crate) trait ImportFormat {
    /// The fields of the import format. [`RecordCells`] refers to them by index.
    const COLUMNS: &'static [FieldSpec];

    /// The most rows per file, after ranges are expanded.
    const MAX_ROWS: usize;

    /// Whether every row has digits in a required field, so that a line without any is a heading or a note.
    const HAS_DIGITS: bool = true;

    /// Whether the first of `COLUMNS` holds phone numbers. A number with a remark is then a bad row and not a note,
    /// because skipping it would delete the number when the file replaces the table.
    const LISTS_NUMBERS: bool = false;

    /// Whether the import has the option `skip_line`.
    const CAN_SKIP_LINES: bool = false;

    /// Whether a column without a header may have values although no option maps or skips it.
    const IGNORES_UNNAMED_COLUMNS: bool = false;

    /// The fields of this file, for a format in which they depend on its options.
    fn columns(&self) -> &'static [FieldSpec] {
        Self::COLUMNS
    }

    /// Completes the profile if the table that begins in `head` has a known layout.
    fn recognise(&mut self, _head: &[u8], _profile: &mut ImportOptions) {}

    /// Whether a line is a note although its required fields have digits.
    fn is_text(_cells: &RecordCells<'_>) -> bool {
        false
    }

    /// Whether a line is a row although its required fields have no digits.
    fn is_row(_cells: &RecordCells<'_>) -> bool {
        false
    }

    /// Resolves columns whose meaning depends on the other columns.
    fn settle(_layout: &mut ColumnLayout) {}

    /// Applies the operator's import profile, before the file is read.
    fn configure(&mut self, _profile: &ImportOptions) {}

    /// Adjusts the import profile to what the file contained, before the profile is stored.
    fn amend(&self, _profile: &mut ImportOptions) {}

    /// Proposes answers to the questions about columns.
    fn propose(_preview: &mut FilePreview, _survey: &ColumnSurvey) {}

    /// The required fields whose values come from import options, so that the file needs no column for them.
    fn given(&self) -> Vec<usize> {
        Vec::new()
    }

    /// Checks the header.
    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors);

    /// Processes one data row.
    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors);

    /// The number of rows read so far, after ranges are expanded.
    fn rows(&self) -> usize;

    /// Sets the workbook and sheet name, for messages.
    fn stands_in(&mut self, _file: &Arc<Path>) {}

    /// Handles a heading between rows, which may apply to the rows below.
    fn pass(&mut self, _cells: &RecordCells<'_>) {}

    /// Handles text that is not a row.
    fn note(&mut self, _note: &SheetNote<'_>, _errors: &mut FileErrors) {}

    /// Completes the import after the last line of the file.
    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors);
}

/// Text outside the rows: a title line, a heading, a footnote, a sheet name or a cell comment.
pub(crate) struct SheetNote<'n> {
    pub(crate) place: SourceLine,
    pub(crate) text: &'n str,
    /// The workbook sheet that the note is on; `None` for the imported sheet.
    pub(crate) sheet: Option<&'n str>,
    /// Whether the note has several cells and is outside the table, like `Currency | USD`.
    pub(crate) is_pair: bool,
}
