//! Ported numbers: `number,lrn`.

use super::cells::{AlreadyReportedError, RecordCells};
use super::columns::{ColumnLayout, FieldSpec};
use super::file_errors::FileErrors;
use super::list::{ChangeSummary, DuplicateTracker, ImportList, InterpretationReport, SampleRow, batches, spread};
use super::phones::PhoneParser;
use super::prefix_cell::is_shortened;
use super::sheet::{ImportFormat, SheetReader, reader, reject_switches};
use schema::Ported as Line;
use schema::RoutingNumber;
use schema::block::{self, BlockDecodeError};
use schema::country::Country;
use schema::row::Row;
use schema::tables::{PortedRows, Tables};
use std::path::Path;

reader! {
    /// Reads a file of ported numbers.
    Ported of PortedFormat => PortedList
}

impl Ported {
    /// Creates a reader. `file` is for messages, `replace` makes the file replace the whole table, and `country`
    /// applies to numbers without a country code.
    #[must_use]
    pub fn new(file: &Path, replace: bool, country: Option<Country>) -> Self {
        let form = PortedFormat {
            list: PortedList::new(replace),
            seen: DuplicateTracker::default(),
            phones: PhoneParser::of(country),
        };
        Self { sheet: SheetReader::new(file, form) }
    }
}

/// A list of unique ported numbers.
#[derive(Clone, Debug)]
pub struct PortedList {
    replace: bool,
    ported: PortedRows,
    report: InterpretationReport,
}

impl PortedList {
    /// Creates an empty list, to be filled from encoded blocks of ported numbers.
    #[must_use]
    pub fn new(replace: bool) -> Self {
        Self { replace, ported: PortedRows::default(), report: InterpretationReport::default() }
    }

    /// Whether the list replaces the whole table.
    #[must_use]
    pub const fn replaces(&self) -> bool {
        self.replace
    }

    /// The numbers in order.
    #[must_use]
    pub const fn ported(&self) -> &PortedRows {
        &self.ported
    }

    /// The list encoded as blocks for sending, in order.
    pub fn blocks(&self) -> impl Iterator<Item = Vec<u8>> + '_ {
        batches(self.ported.iter(), block::MAX_BLOCK_ROWS).map(|rows| block::encode_ported(&rows))
    }

    /// Adds the numbers of a block.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid block of ported numbers.
    pub fn add_block(&mut self, bytes: &[u8]) -> Result<(), BlockDecodeError> {
        block::decode_ported(bytes)?.into_iter().for_each(|row| self.ported.put(row));
        Ok(())
    }
}

impl ImportList for PortedList {
    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        let sample = |row: Line| vec![("number", row.number.to_string()), ("lrn", row.lrn.to_string())];
        spread(self.ported.iter(), self.ported.len()).map(sample).collect()
    }

    /// A national list also has the numbers that were ported in, so only a new routing number is worth a warning.
    fn complete(&mut self, tables: &Tables) {
        let mut dids = tables
            .numbers()
            .iter()
            .filter_map(|(did, row)| row.status.is_active().then_some(did))
            .filter(|did| self.ported.get(**did).is_some_and(|lrn| tables.ported().get(**did) != Some(lrn)));
        if let Some(first) = dids.next() {
            let count = 1 + dids.count();
            self.report.warnings.push(format!(
                "numbers that are also DIDs, which keep their calls: {count} (first {first}); delete the DIDs that \
                 were ported out"
            ));
        }
    }

    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.ported.iter().map(Row::Ported)
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary::default();
        self.ported.iter().for_each(|row| summary.span(row.number.digits()));
        tables.ported().differences(&self.ported, |was, is| {
            if is.is_some() || self.replace {
                summary.count(was.is_some(), is.is_some(), false);
            }
        });
        summary.same = summary.rows - summary.added - summary.changed;
        summary
    }

    fn put_into(&self, tables: &mut Tables) {
        if self.replace {
            tables.clear_ported();
        }
        tables.put_ported(self.ported.iter());
    }
}

/// The ported number import format and the rows read so far.
#[derive(Debug)]
struct PortedFormat {
    list: PortedList,
    seen: DuplicateTracker,
    phones: PhoneParser,
}

const PORTED_NUMBER_FIELD: usize = 0;
const PORTED_LRN_FIELD: usize = 1;

/// Header aliases for a column of phone numbers.
pub(super) const NUMBER_HEADERS: &[&str] = &[
    "phonenumber",
    "telephonenumber",
    "firstnumber",
    "phone",
    "telephone",
    "msisdn",
    "tn",
    "did",
    "ddi",
    "rufnummer",
    "numero",
    "nummer",
];

impl ImportFormat for PortedFormat {
    const COLUMNS: &'static [FieldSpec] = &[
        FieldSpec::needed("number", NUMBER_HEADERS),
        FieldSpec::needed("lrn", &["routingnumber", "locationroutingnumber"]),
    ];

    const MAX_ROWS: usize = 100_000_000;

    const LISTS_NUMBERS: bool = true;

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        reject_switches(layout, errors);
    }

    fn rows(&self) -> usize {
        self.list.ported.len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.phones.finish(errors);
        self.list.report = report;
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let Ok(row) = self.read(cells, errors) else { return };
        match self.seen.again(row.number.digits(), None, cells.line()) {
            None => self.list.ported.put(row),
            Some(first) => cells.twice(PORTED_NUMBER_FIELD, errors, row.number, first),
        }
    }
}

impl PortedFormat {
    fn into_list(self) -> PortedList {
        self.list
    }

    fn read(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<Line, AlreadyReportedError> {
        let number = cells.need(PORTED_NUMBER_FIELD, errors, |text| self.phones.read(text, cells.line()));
        if cells.text(PORTED_LRN_FIELD).is_empty() {
            let what = "the number has no LRN";
            cells.wrong(
                PORTED_LRN_FIELD,
                errors,
                what,
                "to remove numbers that were ported back, import the full list without them and with --replace",
            );
            return Err(AlreadyReportedError);
        }
        let lrn = cells.need(PORTED_LRN_FIELD, errors, |text| match text.parse::<RoutingNumber>() {
            Ok(code) if code.as_lrn().is_none() && !is_shortened(text) => Ok(code),
            Ok(_) | Err(_) => self.phones.read(text, cells.line()).map(RoutingNumber::from),
        });
        Ok(Line { number: number?, lrn: lrn? })
    }
}
