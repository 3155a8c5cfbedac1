//! The do-not-originate (DNO) list: one column of numbers.

use super::cells::RecordCells;
use super::columns::{ColumnLayout, FieldSpec};
use super::file_errors::FileErrors;
use super::list::{ChangeSummary, ImportList, InterpretationReport, SampleRow, spread};
use super::phones::PhoneParser;
use super::ported::NUMBER_HEADERS;
use super::sheet::{ImportFormat, SheetReader, reader, reject_switches};
use schema::country::Country;
use schema::digits::E164;
use schema::row::Row;
use schema::tables::{DnoRows, Tables};
use std::path::Path;

reader! {
    /// Reads a do-not-originate list.
    Dno of DnoFormat => DnoList
}

impl Dno {
    /// Creates a reader. `file` is for messages, `replace` makes the file replace the whole table, and `country`
    /// applies to numbers without a country code.
    #[must_use]
    pub fn new(file: &Path, replace: bool, country: Option<Country>) -> Self {
        let list = DnoList { replace, numbers: DnoRows::default(), report: InterpretationReport::default() };
        Self { sheet: SheetReader::new(file, DnoFormat { list, phones: PhoneParser::of(country) }) }
    }
}

/// The unique numbers of a do-not-originate list.
#[derive(Clone, Debug)]
pub struct DnoList {
    replace: bool,
    numbers: DnoRows,
    report: InterpretationReport,
}

impl ImportList for DnoList {
    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        spread(self.numbers.iter(), self.numbers.len())
            .map(|number: E164| vec![("number", number.to_string())])
            .collect()
    }

    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.numbers.iter().map(Row::Dno)
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary::default();
        self.numbers.iter().for_each(|number| summary.span(number.digits()));
        tables.dno().differences(&self.numbers, |_, is_added| {
            if is_added || self.replace {
                summary.count(!is_added, is_added, false);
            }
        });
        summary.same = summary.rows - summary.added;
        summary
    }

    fn put_into(&self, tables: &mut Tables) {
        if self.replace {
            tables.clear_dno();
        }
        self.rows().for_each(|row| tables.put(row));
    }
}

/// The import format and the numbers read so far.
#[derive(Debug)]
struct DnoFormat {
    list: DnoList,
    phones: PhoneParser,
}

impl ImportFormat for DnoFormat {
    const COLUMNS: &'static [FieldSpec] = &[FieldSpec::needed("number", NUMBER_HEADERS)];

    const MAX_ROWS: usize = 100_000_000;

    const LISTS_NUMBERS: bool = true;

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        reject_switches(layout, errors);
    }

    fn rows(&self) -> usize {
        self.list.numbers.len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.phones.finish(errors);
        self.list.report = report;
    }

    /// A repeated number is no error, because lists are merged from several sources and the rows cannot disagree.
    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        if let Ok(number) = cells.need(0, errors, |text| self.phones.read(text, cells.line())) {
            self.list.numbers.put(number);
        }
    }
}

impl DnoFormat {
    fn into_list(self) -> DnoList {
        self.list
    }
}
