//! The distinct values in the columns of a file, from which their meaning can be proposed.

use crate::record::CsvRecord;

/// The most values that are kept per column.
const MAX_SURVEYED_VALUES_PER_COLUMN: usize = 32;

/// The most characters that are kept of a value.
const MAX_SURVEYED_VALUE_CHARS: usize = 80;

#[derive(Debug, Default)]
pub(super) struct ColumnSurvey(Vec<Vec<String>>);

impl ColumnSurvey {
    /// Starts with the first lines below a header of `width` columns, leaving out headings and notes.
    pub(super) fn of(width: usize, records: &[CsvRecord]) -> Self {
        let mut survey = Self(vec![Vec::new(); width]);
        let has_digit = |text: &str| text.contains(|sign: char| sign.is_ascii_digit());
        for record in records.iter().filter(|record| record.written().filter(|text| has_digit(text)).count() > 1) {
            survey.add(record, |_| true);
        }
        survey
    }

    /// Adds the cells of a row in the wanted columns.
    pub(super) fn add(&mut self, record: &CsvRecord, is_wanted: impl Fn(usize) -> bool) {
        for (place, values) in self.0.iter_mut().enumerate() {
            if values.len() < MAX_SURVEYED_VALUES_PER_COLUMN && is_wanted(place) {
                let text = record.field(place).unwrap_or_default();
                let text = text.char_indices().nth(MAX_SURVEYED_VALUE_CHARS).map_or(text, |(end, _)| &text[..end]);
                if !text.is_empty() && !values.iter().any(|known| known == text) {
                    values.push(text.to_owned());
                }
            }
        }
    }

    /// The first distinct values of a column, without the empty one.
    pub(super) fn values(&self, place: usize) -> &[String] {
        self.0.get(place).map_or(&[], Vec::as_slice)
    }
}
