//! Sorts the lines below a header into rows, notes and totals.

use super::{ImportFormat, SheetNote};
use crate::cells::RecordCells;
use crate::columns::{ColumnLayout, FileSchema};
use crate::file_errors::FileErrors;
use crate::record::CsvRecord;
use crate::spelling::words;
use schema::import_options::ImportOptions;

/// Whether a line begins with the words of a `skip_line` option.
pub(super) fn is_left_out(profile: &ImportOptions, line: impl Fn() -> String) -> bool {
    let Some(line) = (!profile.skipped_lines.is_empty()).then(line) else { return false };
    profile.skipped_lines.iter().any(|start| {
        let mut line = words(&line);
        words(start).all(|word| line.next() == Some(word))
    })
}

/// Passes a CSV record to the import format. Returns whether it is a data row rather than a heading or note.
pub(super) fn take<F: ImportFormat>(
    form: &mut F,
    schema: &FileSchema,
    layout: &mut ColumnLayout,
    record: &CsvRecord,
    errors: &mut FileErrors,
) -> bool {
    let known_errors = errors.count();
    let is_row = !is_total(schema, &RecordCells { layout, record }) && take_line(form, schema, layout, record, errors);
    if F::CAN_SKIP_LINES && is_row && errors.count() > known_errors {
        errors.offer_to_skip(known_errors, &record.text(b';'));
    }
    is_row
}

fn take_line<F: ImportFormat>(
    form: &mut F,
    schema: &FileSchema,
    layout: &mut ColumnLayout,
    record: &CsvRecord,
    errors: &mut FileErrors,
) -> bool {
    let cells = RecordCells { layout, record };
    if is_note::<F>(&cells) || F::is_text(&cells) {
        if (0..layout.headers.len()).all(|at| record.field(at).unwrap_or_default() == layout.headers[at]) {
            return false;
        }
        let fields = schema.named(record);
        if schema.is_complete(&fields) || form.rows() > 0 && fields.contains(&0) && record.written().count() > 1 {
            let what = "another table with different columns begins here";
            errors.line(record.line, what.into(), "save each table as a separate file".into());
            return false;
        }
        form.pass(&cells);
        let (place, text) = (errors.place(record.line), record.text(layout.separator));
        form.note(&SheetNote { place, text: &text, sheet: None, is_pair: false }, errors);
        return false;
    }
    // Lines often have too few or too many empty cells at the end.
    let (expected, is_written) =
        (layout.headers.len(), |place: usize| record.field(place).is_some_and(|text| !text.is_empty()));
    if (expected..record.len()).any(is_written) {
        let what = format!("the line has {} fields but the header has {expected}", record.len());
        errors.line(record.line, what, "put quotes around values that contain the separator, such as \"0,01\"".into());
        return true;
    }
    form.row(&cells, errors);
    if F::IGNORES_UNNAMED_COLUMNS {
        return true;
    }
    while let Some(at) = layout.unnamed.iter().position(|place| is_written(*place)) {
        let place = layout.unnamed.remove(at);
        let hint = format!(
            "map it with {}, or skip it with {}",
            layout.map_option(place, "FIELD"),
            layout.ignore_option(place)
        );
        errors.cell(record.line, place, "", "the column has values but no header".into(), hint);
        errors.offer(layout.answers(place, &[]));
    }
    true
}

/// Words that label a line of sums.
const TOTALS_ROW_LABELS: [&str; 16] = [
    "total",
    "totals",
    "subtotal",
    "sum",
    "average",
    "avg",
    "count",
    "summe",
    "gesamt",
    "gesamtsumme",
    "anzahl",
    "totale",
    "totaal",
    "suma",
    "somme",
    "итого",
];

/// Words that may accompany those of `TOTALS_ROW_LABELS` in a line of sums.
const TOTALS_ROW_FILLER_WORDS: [&str; 12] =
    ["grand", "sub", "of", "all", "number", "rows", "lines", "records", "codes", "prefixes", "rates", "destinations"];

/// Whether a line sums up others: `Total,28283,1.2156`.
fn is_total(schema: &FileSchema, cells: &RecordCells<'_>) -> bool {
    let is_figure = |text: &str| !text.contains(char::is_alphabetic) && !text.starts_with('+');
    let mut texts = cells.record.written().filter(|text| !is_figure(text));
    let Some(label) = texts.next() else { return false };
    let key = schema.columns.iter().position(|column| column.needed).map_or("", |at| cells.text(at));
    (key.is_empty() || texts.next().is_none()) && is_total_label(label)
}

/// Whether a cell labels a line of sums.
pub(crate) fn is_total_label(label: &str) -> bool {
    let mut rest = words(label)
        .filter(|word| !TOTALS_ROW_FILLER_WORDS.contains(&&**word) && word.parse::<u64>().is_err())
        .peekable();
    rest.peek().is_some() && rest.all(|word| TOTALS_ROW_LABELS.contains(&&*word))
}

/// Whether text has at least seven digits outside dates and times, as `202-555-0101 (IRS)` has.
fn has_phone_number(text: &str) -> bool {
    let is_time = |word: &str| {
        let runs = word.split(|sign: char| !sign.is_ascii_digit()).map(str::len);
        let lengths: Vec<usize> = runs.filter(|length| *length > 0).collect();
        matches!(lengths.as_slice(), [4, 2, 2, ..] | [1 | 2, 1 | 2, 4])
            || word.contains(':') && lengths.iter().all(|length| *length <= 2)
    };
    text.split_whitespace().filter(|word| !is_time(word)).flat_map(str::bytes).filter(u8::is_ascii_digit).count() >= 7
}

/// Whether a line is a heading or a note.
fn is_note<F: ImportFormat>(cells: &RecordCells<'_>) -> bool {
    let mut written = cells.record.written();
    if let (Some(only), None) = (written.next(), written.next())
        && only.chars().any(char::is_alphabetic)
        && only.chars().any(char::is_whitespace)
    {
        return !(F::LISTS_NUMBERS && has_phone_number(cells.text(0)));
    }
    let mut needed = (0..F::COLUMNS.len()).filter(|at| F::COLUMNS[*at].needed).map(|at| cells.text(at));
    F::HAS_DIGITS
        && needed.all(|text| !text.contains(|sign: char| sign.is_ascii_digit() || sign == ':'))
        && !F::is_row(cells)
}
