//! Reports a file without a usable header, or with broken CSV syntax.

use super::shown;
use crate::columns::FileSchema;
use crate::file_errors::{FileErrors, begin};
use crate::header_search::HeaderError;
use crate::preview::{FilePreview, ImportQuestionAnswer};
use crate::record::{CsvRecord, CsvSyntaxError};
use crate::stored;

pub(super) fn report_closed(
    closed: &HeaderError,
    schema: &FileSchema,
    preview: &mut FilePreview,
    errors: &mut FileErrors,
) {
    match closed {
        HeaderError::Empty => errors.fatal(1, "the file is empty", "check that it is the right file"),
        HeaderError::Unclear(line) => {
            let hint = "separate all columns of the header with the same one of comma, semicolon and tab";
            errors.fatal(*line, "the column separator is ambiguous", hint);
        }
        HeaderError::Nameless(table) => {
            let Some(first) = table.first() else { return report_closed(&HeaderError::Empty, schema, preview, errors) };
            let is_header = first.written().all(|text| text.contains(char::is_alphabetic));
            let numbers = CsvRecord::empty(first.len(), first.line);
            let headers = stored::headers(if is_header { first } else { &numbers });
            preview.rows = shown(&table[usize::from(is_header)..]);
            let field = |at: usize| format!("{}: {}", at + 1, begin(first.field(at).unwrap_or_default()));
            let listed = (0..first.len().min(12)).map(field).collect::<Vec<_>>().join(", ");
            let what = format!("no header was recognized; the columns of this line are {listed}");
            let example = schema.columns[0].name;
            let hint = format!("map the columns by header or number, as in --column 1={example}; {}", schema.fields());
            errors.fatal(first.line, &what, &hint);
            errors.offer(
                headers
                    .iter()
                    .take(30)
                    .map(|header| ImportQuestionAnswer::new("column", format!("{header}={example}"))),
            );
            preview.columns = headers.into_iter().map(|header| (header, None)).collect();
        }
        HeaderError::Broken(broken, line) => report_broken(*broken, *line, errors),
    }
}

pub(super) fn report_broken(broken: CsvSyntaxError, line: u32, errors: &mut FileErrors) {
    match broken {
        CsvSyntaxError::AfterQuote => {
            errors.fatal(line, "text follows a closing quote", "double each quote inside a quoted field")
        }
        CsvSyntaxError::OpenQuote => errors.fatal(line, "the file ends inside a quoted field", "close the quote"),
        CsvSyntaxError::Long => {
            errors.fatal(line, "a line is longer than 64 KiB", "look for a quote that is not closed")
        }
    }
}
