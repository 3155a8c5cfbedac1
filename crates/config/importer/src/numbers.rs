//! Imports DIDs. The columns are the keys of `[[number]]`.

use super::cells::{AlreadyReportedError, RecordCells};
use super::columns::{ColumnLayout, FieldSpec};
use super::file_errors::FileErrors;
use super::keyed::RowsByKey;
use super::list::{ChangeSummary, DuplicateTracker, ImportList, InterpretationReport, SampleRow, optional, spread};
use super::phones::{PhoneParser, range};
use super::ported::NUMBER_HEADERS;
use super::sheet::{ImportFormat, SheetReader, reader, reject_switches};
use super::values::{CellResult, name, problem, seconds, words};
use schema::change::Change;
use schema::country::Country;
use schema::digits::E164;
use schema::error::Error;
use schema::resource::ChangeKeeper;
use schema::row::Row;
use schema::tables::Tables;
use schema::{Destination, FallbackDestinations, Name, Number, NumberStatus, is_name};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

reader! {
    /// Reads a file of DIDs.
    Numbers of DidFileFormat => DidList
}

/// The options for importing a file of DIDs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DidImportOptions {
    /// Whether the file replaces the whole table.
    pub replace: bool,
    /// The account for rows without one.
    pub account: Option<Name>,
    /// The destination for rows without one.
    pub to: Option<Destination>,
    /// The country for numbers without a country code.
    pub country: Option<Country>,
    /// Whether the numbers go into stock, without an account or destination.
    pub stock: bool,
    /// The label for rows without one.
    pub label: Option<Name>,
}

impl Numbers {
    /// Creates a reader for a file of DIDs. `file` is the path shown in error messages.
    #[must_use]
    pub fn new(file: &Path, options: DidImportOptions) -> Self {
        let DidImportOptions { replace, account, to, country, stock, label } = options;
        let list = DidList { file: Some(file.into()), ..DidList::new(replace) };
        Self {
            sheet: SheetReader::new(
                file,
                DidFileFormat { list, phones: PhoneParser::of(country), account, to, stock, label },
            ),
        }
    }
}

/// A list of unique DIDs.
#[derive(Debug)]
pub struct DidList {
    numbers: RowsByKey<Number>,
    /// The file that the list was read from.
    file: Option<Arc<Path>>,
    seen: DuplicateTracker,
    report: InterpretationReport,
    /// Columns that the file does not have. Their existing values are kept.
    silent: Vec<usize>,
}

impl DidList {
    /// Creates an empty list, to be filled row by row.
    #[must_use]
    pub fn new(replace: bool) -> Self {
        let (numbers, seen) = (RowsByKey::new(replace), DuplicateTracker::default());
        Self { numbers, file: None, seen, report: InterpretationReport::default(), silent: Vec::new() }
    }

    /// Whether the list replaces the whole table.
    #[must_use]
    pub const fn replaces(&self) -> bool {
        self.numbers.replace
    }

    /// The numbers in order.
    #[must_use]
    pub const fn numbers(&self) -> &BTreeMap<E164, Arc<Number>> {
        &self.numbers.rows
    }

    /// Adds a number, replacing any earlier entry for it.
    pub fn add(&mut self, number: Arc<Number>) {
        self.numbers.rows.insert(number.number, number);
    }

    /// Leaves a DID as it is if the file would take it from its customer, or end its quarantine or port-out. A
    /// carrier's list has the assigned numbers too, and an old export has those that have left since.
    fn keep_unavailable(&mut self, tables: &Tables) {
        let mut kept = BTreeMap::<NumberStatus, (usize, E164)>::new();
        self.numbers.rows.retain(|number, row| {
            let is_unavailable = |was: &&Arc<Number>| match was.status {
                NumberStatus::Free => false,
                NumberStatus::Active | NumberStatus::PortingIn | NumberStatus::Reserved => !row.in_service(),
                NumberStatus::Quarantined | NumberStatus::PortedOut => true,
            };
            let Some(was) = tables.did(*number).filter(is_unavailable) else { return true };
            kept.entry(was.status).or_insert((0, *number)).0 += 1;
            *row = Arc::clone(was);
            // A number within a block has no row of its own.
            was.number == *number
        });
        self.report.warnings.extend(kept.into_iter().map(|(status, (count, first))| {
            format!("numbers that are {}, and stay as they are: {count} (first {first})", status.in_words())
        }));
    }
}

impl ImportList for DidList {
    fn report(&self) -> &InterpretationReport {
        &self.report
    }

    fn samples(&self) -> Vec<SampleRow> {
        let sample = |row: &Arc<Number>| {
            vec![
                ("number", row.number.to_string()),
                ("account", optional(row.account.as_ref())),
                ("to", if row.in_service() { row.to.to_string() } else { format!("({})", row.status.in_words()) }),
            ]
        };
        spread(self.numbers().values(), self.numbers().len()).map(sample).collect()
    }

    fn keep_changes(&mut self, tables: &Tables, keeper: &mut ChangeKeeper<'_>) -> Result<(), Error> {
        self.numbers.keep_changes(tables, keeper)
    }

    fn complete(&mut self, tables: &Tables) {
        self.keep_unavailable(tables);
        for (number, row) in &mut self.numbers.rows {
            let Some(was) = tables.numbers().get(number) else { continue };
            let row = Arc::make_mut(row);
            if was.in_service() {
                row.status = was.status;
            }
            row.external_id.clone_from(&was.external_id);
            row.location.clone_from(&was.location);
            row.recording.clone_from(&was.recording);
            for column in &self.silent {
                match *column {
                    DID_ACCOUNT_FIELD => row.account.clone_from(&was.account),
                    DID_ON_FAILURE_FIELD => row.on_failure.clone_from(&was.on_failure),
                    DID_EMERGENCY_ADDRESS_FIELD => row.emergency_address.clone_from(&was.emergency_address),
                    DID_LABEL_FIELD => row.label.clone_from(&was.label),
                    DID_OPEN_LENGTH_FIELD => row.open_length = was.open_length,
                    DID_RING_SECONDS_FIELD => row.ring_seconds = was.ring_seconds,
                    DID_ON_BUSY_FIELD | DID_ON_NO_ANSWER_FIELD | DID_ON_UNREACHABLE_FIELD => {
                        keep_reason(row, was, *column)
                    }
                    _ => {}
                }
            }
            if row.in_service() && row.account == was.account {
                row.texts_to.clone_from(&was.texts_to);
                row.channels = was.channels;
            }
            if row.to == was.to && row.account == was.account {
                row.original_to.clone_from(&was.original_to);
            }
        }
    }

    fn rows(&self) -> impl Iterator<Item = Row> + '_ {
        self.numbers.rows()
    }

    fn summary(&self, tables: &Tables) -> ChangeSummary {
        let mut summary = ChangeSummary::default();
        self.numbers().keys().for_each(|number| summary.span(number.digits()));
        self.numbers.count(tables, &mut summary);
        summary
    }

    fn put_into(&self, tables: &mut Tables) {
        self.numbers.put_into(tables);
    }

    fn fits(&self, tables: &Tables) -> Result<(), Vec<Error>> {
        self.change(tables).map(drop)
    }

    fn change(&self, tables: &Tables) -> Result<Change, Vec<Error>> {
        self.numbers.change(tables, self.file.as_ref(), |number| self.seen.line(number.digits()))
    }
}

/// The DID import format and the rows read so far.
#[derive(Debug)]
struct DidFileFormat {
    list: DidList,
    phones: PhoneParser,
    account: Option<Name>,
    to: Option<Destination>,
    stock: bool,
    label: Option<Name>,
}

const DID_NUMBER_FIELD: usize = 0;
const DID_ACCOUNT_FIELD: usize = 1;
const DID_DESTINATION_FIELD: usize = 2;
const DID_ON_FAILURE_FIELD: usize = 3;
const DID_EMERGENCY_ADDRESS_FIELD: usize = 4;
const DID_RING_SECONDS_FIELD: usize = 5;
const DID_ON_BUSY_FIELD: usize = 6;
const DID_ON_NO_ANSWER_FIELD: usize = 7;
const DID_ON_UNREACHABLE_FIELD: usize = 8;
const DID_RANGE_END_FIELD: usize = 9;
const DID_OPEN_LENGTH_FIELD: usize = 10;
const DID_LABEL_FIELD: usize = 11;

/// The columns whose existing values are kept if a file lacks them.
const PRESERVED_DID_FIELDS: [usize; 9] = [
    DID_ACCOUNT_FIELD,
    DID_ON_FAILURE_FIELD,
    DID_EMERGENCY_ADDRESS_FIELD,
    DID_RING_SECONDS_FIELD,
    DID_ON_BUSY_FIELD,
    DID_ON_NO_ANSWER_FIELD,
    DID_ON_UNREACHABLE_FIELD,
    DID_OPEN_LENGTH_FIELD,
    DID_LABEL_FIELD,
];

impl ImportFormat for DidFileFormat {
    const COLUMNS: &'static [FieldSpec] = &[
        FieldSpec::needed("number", NUMBER_HEADERS),
        FieldSpec::optional("account", &[]),
        FieldSpec::needed("to", &["destination", "route", "leadsto"]),
        FieldSpec::optional("on_failure", &[]),
        FieldSpec::optional("emergency_address", &[]),
        FieldSpec::optional("ring_seconds", &[]),
        FieldSpec::optional("on_busy", &[]),
        FieldSpec::optional("on_no_answer", &[]),
        FieldSpec::optional("on_unreachable", &[]),
        FieldSpec::optional("last_number", &["last", "lastdid", "endnumber"]),
        FieldSpec::optional("open_length", &[]),
        FieldSpec::optional("label", &[]),
    ];

    const MAX_ROWS: usize = 10_000_000;

    const LISTS_NUMBERS: bool = true;

    fn given(&self) -> Vec<usize> {
        Vec::from_iter((self.stock || self.to.is_some()).then_some(DID_DESTINATION_FIELD))
    }

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        reject_switches(layout, errors);
        self.list.silent = layout.lacks(&PRESERVED_DID_FIELDS);
        self.list.silent.retain(|column| *column != DID_ACCOUNT_FIELD || self.account.is_none());
        self.list.silent.retain(|column| *column != DID_LABEL_FIELD || self.label.is_none());
        let assigning = [
            DID_ACCOUNT_FIELD,
            DID_DESTINATION_FIELD,
            DID_ON_FAILURE_FIELD,
            DID_ON_BUSY_FIELD,
            DID_ON_NO_ANSWER_FIELD,
            DID_ON_UNREACHABLE_FIELD,
        ];
        for place in assigning.into_iter().filter(|_| self.stock).filter_map(|column| layout.place(column)) {
            let hint = format!("remove the column, or skip it with {}", layout.ignore_option(place));
            let what = "a number in stock has no account or destination".into();
            errors.cell(layout.line, place, &layout.headers[place], what, hint);
        }
    }

    fn stands_in(&mut self, file: &Arc<Path>) {
        self.list.file = Some(file.clone());
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let row = self.read(cells, errors);
        let last = cells.get(DID_RANGE_END_FIELD, errors, |text| self.phones.read(text, cells.line()));
        let (Ok(row), Ok(last)) = (row, last) else { return };
        if let Some((what, hint)) = row.block_fault() {
            cells.wrong(DID_OPEN_LENGTH_FIELD, errors, what, hint);
            return;
        }
        let block = match last {
            None => Ok(Some(vec![row.number])),
            Some(last) => cells.get(DID_RANGE_END_FIELD, errors, |_| range(row.number, last)),
        };
        for number in block.ok().flatten().unwrap_or_default() {
            match self.list.seen.again(number.digits(), None, cells.line()) {
                None => {
                    if !row.open_length {
                        self.phones.look_at(number, cells.line());
                    }
                    self.list.add(Number { number, ..row.clone() }.into());
                }
                Some(first) => cells.twice(DID_NUMBER_FIELD, errors, number, first),
            }
        }
    }

    fn rows(&self) -> usize {
        self.list.numbers().len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.phones.finish(errors);
        self.list.report = report;
        self.list.report.warnings.extend(self.phones.note());
    }
}

impl DidFileFormat {
    fn into_list(self) -> DidList {
        self.list
    }

    fn read(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<Number, AlreadyReportedError> {
        let number = cells.need(DID_NUMBER_FIELD, errors, |text| self.phones.read(text, cells.line()));
        let account =
            cells.get(DID_ACCOUNT_FIELD, errors, name).map(|account| account.or_else(|| self.account.clone()));
        let to = match &self.to {
            _ if self.stock => Ok(Destination::Unassigned),
            Some(to) if cells.text(DID_DESTINATION_FIELD).is_empty() => Ok(to.clone()),
            Some(_) | None => cells.need(DID_DESTINATION_FIELD, errors, destination),
        };
        let on_failure = cells.get(DID_ON_FAILURE_FIELD, errors, destination);
        let emergency_address = cells.get(DID_EMERGENCY_ADDRESS_FIELD, errors, words);
        let ring_seconds = cells.get(DID_RING_SECONDS_FIELD, errors, |text| seconds(text, 1, 3600));
        let busy = cells.get(DID_ON_BUSY_FIELD, errors, destination);
        let no_answer = cells.get(DID_ON_NO_ANSWER_FIELD, errors, destination);
        let unreachable = cells.get(DID_ON_UNREACHABLE_FIELD, errors, destination);
        let open_length = cells.get(DID_OPEN_LENGTH_FIELD, errors, |text| match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "1" => Ok(true),
            "false" | "no" | "0" => Ok(false),
            _ => super::values::problem(format!("{text:?} is neither true nor false"), "write `true` for a block"),
        });
        let label = cells.get(DID_LABEL_FIELD, errors, words);
        let by_reason = FallbackDestinations { busy: busy?, no_answer: no_answer?, unreachable: unreachable? };
        Ok(Number {
            number: number?,
            external_id: None,
            account: account?,
            to: to?,
            on_failure: on_failure?,
            ring_seconds: ring_seconds?,
            emergency_address: emergency_address?,
            location: None,
            recording: None,
            original_to: None,
            texts_to: None,
            channels: None,
            writers: None,
            open_length: open_length?.unwrap_or(false),
            label: label?.map(Name::from).or_else(|| self.label.clone()),
            status: if self.stock { NumberStatus::Free } else { NumberStatus::Active },
            until: None,
            by_reason: (by_reason != FallbackDestinations::default()).then(|| by_reason.into()),
        })
    }
}

/// Keeps a DID's existing destination for one failure reason.
fn keep_reason(row: &mut Number, was: &Number, column: usize) {
    let was = was.by_reason.as_deref();
    let mut by_reason = row.by_reason.take().map_or_else(FallbackDestinations::default, |by_reason| *by_reason);
    match column {
        DID_ON_BUSY_FIELD => by_reason.busy = was.and_then(|was| was.busy.clone()),
        DID_ON_NO_ANSWER_FIELD => by_reason.no_answer = was.and_then(|was| was.no_answer.clone()),
        _ => by_reason.unreachable = was.and_then(|was| was.unreachable.clone()),
    }
    row.by_reason = (by_reason != FallbackDestinations::default()).then(|| by_reason.into());
}

/// Parses a destination such as `trunk:acme-pbx`, ignoring spaces.
fn destination(text: &str) -> CellResult<Destination> {
    let bare: String = text.split_whitespace().collect();
    match bare.parse() {
        Ok(destination) => Ok(destination),
        Err(_) if is_name(&bare) => {
            let hint = format!("write `trunk:{bare}`, or `user:{bare}` for a SIP user");
            problem(format!("{text:?} can be a trunk or a user"), hint)
        }
        Err(error) => problem(format!("{text:?} is not a valid destination"), error),
    }
}
