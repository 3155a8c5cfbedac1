//! Turns the rows of a rate sheet into prices.

mod checks;
mod row;
mod short_calls;

use super::countries::PrefixCountryCheck;
use super::fields::{
    self, AREA_CODE_FIELD, AREA_FIELD, CONNECT_FEE_FIELD, COUNTRY_CODE_FIELD, DESTINATION_NAME_FIELD, FIRST_RATE_FIELD,
    GRACE_PERIOD_FIELD, INCREMENT_FIELD, INITIAL_INCREMENT_FIELD, NEXT_INCREMENT_FIELD, NPANXX_FIELD,
    PREFIX_CLOSED_FIELD, PREFIX_DELETED_FIELD, PREFIX_OPEN_FIELD, RATE_FIELD, RATE_PREFIX_FIELD, RATE_STATUS_FIELD,
    SHORT_CALL_FEE_FIELD,
};
use super::header::names_destinations;
use super::layouts::KnownLayout;
use super::notes::{EffectiveDates, SheetNoteReview, effective_date};
use super::prefixes::PrefixReader;
use super::prices::{PriceColumn, price_columns};
use super::qualifiers::{self, QualifierReader};
use super::remark::{StatusColumns, known};
use super::review::{ColumnContentKind, UnmappedColumnReview};
use super::stored_options::{self, IgnoredNotes};
use super::tech_prefix::TechPrefixDetector;
use super::{AbsentRateColumns, CurrencyMention, DeletedPrefixPolicy, RateList, RateOptions, RateRemoval};
use crate::DateOrder;
use crate::cells::RecordCells;
use crate::columns::{ColumnLayout, FieldSpec};
use crate::currency;
use crate::dates::{CellDateTime, DateParser};
use crate::file_errors::FileErrors;
use crate::list::{DuplicateTracker, InterpretationReport};
use crate::money::PriceUnit;
use crate::preview::{FilePreview, ImportQuestionAnswer};
use crate::sheet::{ImportFormat, SheetNote};
use crate::spelling::plain;
use crate::survey::ColumnSurvey;
use checks::check_setup_charge;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use rustc_hash::FxHashMap;
use schema::Price;
use schema::import_options::{DecimalSign, DuplicateRatePolicy, ImportOptions, PrefixStatus};
use schema::qualifier::RateQualifier;
use schema::time::show_short;

/// The state of a rate sheet that is being read.
#[derive(Debug)]
pub(super) struct RateSheetFormat {
    list: RateList,
    profile: ImportOptions,
    known_layout: Option<&'static KnownLayout>,
    countries: PrefixCountryCheck,
    tech_prefix: TechPrefixDetector,
    prefixes: PrefixReader,
    remarks: StatusColumns,
    review: UnmappedColumnReview,
    notes: SheetNoteReview,
    ignored_notes: IgnoredNotes,
    pub(super) qualifiers: QualifierReader,
    prices: Vec<PriceColumn>,
    /// Whether the file distinguishes rates by any qualifier.
    is_qualified: bool,
    seen: FxHashMap<RateQualifier, DuplicateTracker>,
    /// The number of prefixes read so far, including duplicates.
    count: usize,
    dates: DateParser,
    /// Rates held back until another date in the file shows whether day or month comes first.
    held: Vec<DraftPrice>,
    /// The units in the headers of the first increment's price and of the fees.
    first_unit: PriceUnit,
    fee_unit: PriceUnit,
    short_call_unit: PriceUnit,
    has_reported_fee_unit: bool,
    decimal: Option<DecimalSign>,
    /// Whether the end date is the last valid day rather than the day after.
    is_last_day: bool,
    /// The rates of the latest row.
    last: Vec<DraftPrice>,
    blanks: BlankCellTracker,
    sums: TotalsRowDetector,
    free: PrefixCount,
    closed: PrefixCount,
    duplicates: PrefixCount,
    /// Empty cells in price columns other than surcharges.
    unpriced: PrefixCount,
    /// Rows whose destination name could not be stored.
    nameless: PrefixCount,
    deleted: (DeletedPrefixPolicy, PrefixCount),
}

/// A count of prefixes, and the first line with one.
#[derive(Clone, Copy, Debug, Default)]
struct PrefixCount {
    prefixes: usize,
    line: u32,
}

impl PrefixCount {
    const fn count(&mut self, line: u32) {
        if self.prefixes == 0 {
            self.line = line;
        }
        self.prefixes += 1;
    }

    fn note(self, what: &str) -> Option<String> {
        (self.prefixes > 0).then(|| format!("{what}: {} (first on line {})", self.prefixes, self.line))
    }
}

/// Tracks empty date and billing increment cells. Under Tandem's own column headers they mean the default. In a
/// carrier's sheet they may mean "as above", which is also what merged cells become in CSV.
#[derive(Debug, Default)]
struct BlankCellTracker {
    has_reported_increment: bool,
    has_undated_row: bool,
    has_future_date: bool,
    /// The first row that is not blocked and has an empty date in a column with a carrier's header.
    doubtful_date: Option<u32>,
}

/// Detects a last row without a label that holds the sums of the columns.
#[derive(Debug, Default)]
struct TotalsRowDetector {
    rows: usize,
    prefixes: u128,
    rates: Decimal,
    /// The line of the latest row, if it equals the sums of those above.
    line: Option<u32>,
}

impl TotalsRowDetector {
    fn add(&mut self, cells: &RecordCells<'_>, rate: Decimal) {
        // Two short prefixes may add up to a third by chance, but their rates are very unlikely to as well.
        let enough = if cells.layout.place(DESTINATION_NAME_FIELD).is_some() { 2 } else { 3 };
        let prefix = cells.text(RATE_PREFIX_FIELD).parse::<u64>().map_or(0, u128::from);
        self.line = (self.rows >= enough && prefix > 0 && (prefix, rate) == (self.prefixes, self.rates))
            .then_some(cells.line());
        (self.rows, self.prefixes, self.rates) =
            (self.rows + 1, self.prefixes + prefix, self.rates.saturating_add(rate));
    }
}

/// The hint in the error for a file with several currencies.
const MIXED_CURRENCY_HINT: &str = "import each currency into a separate deck";

/// A price whose dates may still be ambiguous.
#[derive(Clone, Copy, Debug)]
struct DraftPrice {
    price: Price,
    /// The billing increments that the row itself gives.
    initial: Option<u32>,
    next: Option<u32>,
    from: Option<CellDateTime>,
    to: Option<CellDateTime>,
    status: RateStatus,
    line: u32,
}

/// What a row says about one of its rates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum RateStatus {
    Listed,
    /// The carrier has withdrawn the prefix.
    Deleted,
    /// The row has no price in this column, so its other rates apply.
    Absent,
}

impl ImportFormat for RateSheetFormat {
    const COLUMNS: &'static [FieldSpec] = fields::RATE_SHEET_FIELDS;

    const MAX_ROWS: usize = 10_000_000;

    const CAN_SKIP_LINES: bool = true;

    fn recognise(&mut self, head: &[u8], profile: &mut ImportOptions) {
        self.known_layout = self.known_layout.or_else(|| KnownLayout::recognise(head, profile));
    }

    /// A signature or an address may reach into the columns of the prefix and the rate.
    fn is_text(cells: &RecordCells<'_>) -> bool {
        let is_text =
            |text: &str| text.is_empty() || text.starts_with(char::is_alphabetic) && text.contains([' ', ':']);
        [RATE_PREFIX_FIELD, COUNTRY_CODE_FIELD, RATE_FIELD].into_iter().all(|column| is_text(cells.text(column)))
            && [RATE_PREFIX_FIELD, RATE_FIELD].into_iter().any(|column| cells.text(column).contains(':'))
            && (cells.text(RATE_FIELD).is_empty() || crate::money::money(cells.text(RATE_FIELD), None).is_err())
    }

    fn settle(layout: &mut ColumnLayout) {
        let adopt = |layout: &mut ColumnLayout, column: usize, header: &str| {
            let found = layout.unmapped.iter().copied().find(|place| plain(&layout.headers[*place]) == header);
            if let Some(place) = found.filter(|_| layout.place(column).is_none()) {
                layout.adopt(column, place);
            }
        };
        let is = |layout: &ColumnLayout, column: usize, header: &str| {
            layout.header(column).is_some_and(|own| plain(own) == header)
        };
        // These headers have a clear meaning only next to each other.
        if layout.place(RATE_PREFIX_FIELD).is_none() {
            adopt(layout, NPANXX_FIELD, "npa");
        }
        if is(layout, NPANXX_FIELD, "npa") || is(layout, RATE_PREFIX_FIELD, "npa") {
            adopt(layout, AREA_CODE_FIELD, "nxx");
        }
        adopt(layout, RATE_FIELD, "rates");
        adopt(layout, RATE_FIELD, "nextrate");
        adopt(layout, RATE_FIELD, "nextprice");
        for (next, first) in [("pricen", "price1"), ("nextrate", "initialrate"), ("nextprice", "firstprice")] {
            if is(layout, RATE_FIELD, next) {
                adopt(layout, FIRST_RATE_FIELD, first);
            }
        }
        for code in [NPANXX_FIELD, AREA_CODE_FIELD, COUNTRY_CODE_FIELD] {
            if layout.place(RATE_PREFIX_FIELD).is_none() {
                layout.rename(code, RATE_PREFIX_FIELD);
            }
        }
        // Next to an initial increment, `increment` is the subsequent one.
        if layout.place(INITIAL_INCREMENT_FIELD).is_some() && layout.place(NEXT_INCREMENT_FIELD).is_none() {
            layout.rename(INCREMENT_FIELD, NEXT_INCREMENT_FIELD);
        }
        if let Some(place) = names_destinations(layout).filter(|_| layout.place(DESTINATION_NAME_FIELD).is_none()) {
            layout.adopt(DESTINATION_NAME_FIELD, place);
        }
    }

    fn configure(&mut self, profile: &ImportOptions) {
        self.profile = profile.clone();
        self.dates = DateParser::new(profile.dates.or(self.dates.order()));
        self.decimal = profile.decimal.or(self.decimal);
        self.deleted.0 = profile.deleted.unwrap_or(self.deleted.0);
        self.list.begin = profile.from.as_deref().and_then(|from| profile.date(from)).or(self.list.begin);
    }

    fn amend(&self, profile: &mut ImportOptions) {
        self.ignored_notes.amend(profile);
    }

    fn propose(preview: &mut FilePreview, survey: &ColumnSurvey) {
        super::proposal::propose(preview, survey);
    }

    fn given(&self) -> Vec<usize> {
        self.profile.prefix.map(|_| RATE_PREFIX_FIELD).into_iter().collect()
    }

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        for (column, other) in [
            (INCREMENT_FIELD, INITIAL_INCREMENT_FIELD),
            (INCREMENT_FIELD, NEXT_INCREMENT_FIELD),
            (NPANXX_FIELD, RATE_PREFIX_FIELD),
        ] {
            if let (Some(place), Some(_)) = (layout.place(column), layout.place(other)) {
                let what = format!("the file also has a column for `{}`", Self::COLUMNS[other].name);
                let hint = format!("skip one of them, for example with {}", layout.ignore_option(place));
                errors.cell(layout.line, place, &layout.headers[place], what, hint);
                let both = [column, other].into_iter().filter_map(|field| layout.place(field));
                errors.offer(both.map(|place| layout.ignore_answer(place)));
            }
        }
        if let Some(place) = layout.place(RATE_PREFIX_FIELD).filter(|_| self.profile.prefix.is_some()) {
            let hint = format!(
                "if these are callers, use {}; else remove --prefix",
                layout.map_option(place, "origin_prefixes")
            );
            let what = "--prefix gives the destination, but this column does too";
            errors.cell(layout.line, place, &layout.headers[place], what.into(), hint);
            errors.offer(layout.answers(place, &["origin_prefixes"]));
        }
        self.prices = price_columns(layout, &self.profile, errors);
        self.is_qualified =
            qualifiers::has_columns(layout) || self.prices.iter().any(|price| !price.qualifier.is_none());
        self.list.is_flat = !qualifiers::has_columns(layout)
            && self.prices.iter().all(|price| price.qualifier.is_none() || price.qualifier.is_surcharge());
        stored_options::check_columns(layout, &self.profile, errors);
        check_setup_charge(layout, errors);
        self.check_units(layout, errors);
        self.check_dates(layout, errors);
        self.prefixes = PrefixReader::of(layout, &self.profile);
        (self.remarks, self.review) = (StatusColumns::of(layout, self.known_layout), UnmappedColumnReview::of(layout));
        // An area column holds either codes or names.
        for (column, kind) in
            [(DESTINATION_NAME_FIELD, ColumnContentKind::Name), (AREA_FIELD, ColumnContentKind::Identifier)]
        {
            if let Some(place) = layout.place(column).filter(|_| !layout.is_explicit(column)) {
                self.review.watch(place, kind, Self::COLUMNS[column].name);
            }
        }
        self.list.given_increments = self.profile.prefix_increments.iter().map(|(given, _)| *given).collect();
        self.list.silent = AbsentRateColumns {
            destination: layout.place(DESTINATION_NAME_FIELD).is_none(),
            connect_fee: layout.place(CONNECT_FEE_FIELD).is_none(),
            grace: layout.place(GRACE_PERIOD_FIELD).is_none(),
            short_call_fee: layout.place(SHORT_CALL_FEE_FIELD).is_none(),
            steps: layout.lacks(&[INITIAL_INCREMENT_FIELD, NEXT_INCREMENT_FIELD, INCREMENT_FIELD]).len() == 3
                && self.profile.increment.is_none(),
        };
    }

    /// Whether a line is a rate row rather than a heading or note. `Cuba,53,,,Blocked` is one: it blocks a whole
    /// country and needs no price.
    fn is_row(cells: &RecordCells<'_>) -> bool {
        let is_filled = |column: usize| !cells.text(column).is_empty();
        let has_status =
            || is_filled(RATE_STATUS_FIELD) && known(cells.text(RATE_STATUS_FIELD)) != Some(PrefixStatus::Open);
        cells.text(COUNTRY_CODE_FIELD).contains(|sign: char| sign.is_ascii_digit())
            && ([RATE_FIELD, PREFIX_CLOSED_FIELD, PREFIX_OPEN_FIELD, PREFIX_DELETED_FIELD].into_iter().any(is_filled)
                || has_status())
    }

    fn pass(&mut self, cells: &RecordCells<'_>) {
        self.prefixes.heading(cells);
    }

    fn note(&mut self, note: &SheetNote<'_>, errors: &mut FileErrors) {
        // A note below the first row comes too late to date the rows.
        if self.count == 0 && self.list.begin.is_none() {
            self.list.begin = effective_date(note, &self.profile, errors);
        }
        self.ignored_notes.add(note, &self.profile);
        self.notes.review(note, &self.profile, errors);
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        let name = cells.text(DESTINATION_NAME_FIELD);
        self.review.row(cells, name, errors);
        if self.prefixes.may_have_tech_prefix(cells.layout) && self.tech_prefix.row(cells).is_err() {
            return self.last.clear();
        }
        let codes = self.prefixes.read(cells, name, errors);
        let known = codes.as_deref().unwrap_or_default();
        if self.profile.prefix.is_none() {
            self.countries.row(cells, known, &self.profile, errors);
        }
        if (self.last.is_empty() || !is_code_alone(cells)) && self.read(cells, known, errors).is_err() {
            return self.last.clear();
        }
        let (Ok(codes), Some(first)) = (codes, self.last.first()) else { return };
        self.count += codes.len() * self.last.len();
        self.sums.add(cells, first.price.rate);
        for prefix in codes {
            let default = self.profile.increment_of(prefix).unwrap_or((1, 1));
            for at in 0..self.last.len() {
                let draft = self.last[at];
                let (initial, next) = (draft.initial.unwrap_or(default.0), draft.next.unwrap_or(default.1));
                let draft =
                    DraftPrice { price: Price { prefix, initial, next, ..draft.price }, line: cells.line(), ..draft };
                let is_open = [draft.from, draft.to].into_iter().flatten().any(CellDateTime::is_ambiguous);
                match self.dates.order() {
                    None if is_open => self.held.push(draft),
                    order => self.put(&draft, order.unwrap_or(DateOrder::DayFirst), errors),
                }
            }
        }
    }

    fn rows(&self) -> usize {
        self.count
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.put_held(errors);
        // A tech prefix explains the other doubts about the prefixes.
        if self.tech_prefix.finish(errors).is_ok() {
            self.countries.finish(&self.profile, errors);
            self.prefixes.finish(errors);
        }
        self.finish_notes(errors);
        if let Some(line) =
            self.blanks.doubtful_date.filter(|_| self.blanks.has_future_date && self.list.begin.is_none())
        {
            let what = "the row has no effective date, but other rows begin in the future";
            errors.line(line, what.into(), "give the date of such rows with --from DATE".into());
            errors.offer([ImportQuestionAnswer::input("from", "", "DATE")]);
        }
        if let Some(label) = self.profile.from_note.as_ref().filter(|_| self.blanks.has_undated_row)
            && self.list.begin.is_none()
            && errors.is_empty()
        {
            let what = format!("no title above the rows gives an effective date after {label:?}");
            errors.line(1, what, "give it with --from DATE".into());
            errors.offer([ImportQuestionAnswer::input("from", "", "DATE")]);
        }
        if let Some(line) = self.sums.line {
            errors.line(
                line,
                "the last row holds the sums of the rows above".into(),
                "remove it, or label it `Total`".into(),
            );
        }
        let InterpretationReport { columns, mut notes, mut warnings } = report;
        if let Some(KnownLayout { name, source, caution, .. }) = self.known_layout {
            notes.insert(0, format!("read with the layout of {name}. Source: {source}"));
            warnings.extend(caution.clone());
        }
        warnings.extend(self.ignored_notes.warning());
        warnings.extend(self.duplicates.note("prefixes with two rates, of which --duplicates chose one"));
        warnings.extend(self.unpriced.note("empty prices, for which another column or a shorter prefix applies"));
        warnings.extend(self.free.note("prefixes with a rate of zero"));
        warnings.extend(self.nameless.note("rows left without a destination name, because the node stores too many"));
        notes.extend(self.closed.note("blocked prefixes"));
        let (deleted, tally) = self.deleted;
        notes.extend(tally.note(match deleted {
            DeletedPrefixPolicy::Removed => "deleted prefixes that fall back to a shorter prefix",
            DeletedPrefixPolicy::Closed => {
                "deleted prefixes among them (with `--deleted removed` they fall back to a shorter prefix)"
            }
        }));
        self.list.zones = std::mem::take(&mut self.qualifiers.zones);
        let zones = self.list.zones.len();
        notes.extend((zones > 0).then(|| format!("origin zones made from the file's caller prefixes: {zones}")));
        self.list.report = InterpretationReport { columns, notes, warnings };
    }
}

/// Whether a line has only a prefix, and so continues the destination above. In a file without destination names such a
/// line is a row that lacks its price.
fn is_code_alone(cells: &RecordCells<'_>) -> bool {
    let codes =
        [RATE_PREFIX_FIELD, COUNTRY_CODE_FIELD].into_iter().filter(|column| !cells.text(*column).is_empty()).count();
    cells.layout.place(DESTINATION_NAME_FIELD).is_some() && cells.record.written().count() == codes
}

impl RateSheetFormat {
    pub(super) fn new(options: RateOptions) -> Self {
        let RateOptions { deck, from, replace, dates, decimal, deleted, now } = options;
        Self {
            list: RateList { now, begin: from, ..RateList::new(deck, replace) },
            profile: ImportOptions::default(),
            known_layout: None,
            countries: PrefixCountryCheck::default(),
            tech_prefix: TechPrefixDetector::default(),
            prefixes: PrefixReader::default(),
            remarks: StatusColumns::default(),
            review: UnmappedColumnReview::default(),
            notes: SheetNoteReview::default(),
            ignored_notes: IgnoredNotes::default(),
            qualifiers: QualifierReader::default(),
            prices: Vec::new(),
            is_qualified: false,
            seen: FxHashMap::default(),
            count: 0,
            dates: DateParser::new(dates),
            held: Vec::new(),
            first_unit: PriceUnit::default(),
            fee_unit: PriceUnit::default(),
            short_call_unit: PriceUnit::default(),
            has_reported_fee_unit: false,
            decimal,
            is_last_day: false,
            last: Vec::new(),
            blanks: BlankCellTracker::default(),
            sums: TotalsRowDetector::default(),
            free: PrefixCount::default(),
            closed: PrefixCount::default(),
            duplicates: PrefixCount::default(),
            unpriced: PrefixCount::default(),
            nameless: PrefixCount::default(),
            deleted: (deleted, PrefixCount::default()),
        }
    }

    pub(super) fn into_list(self) -> RateList {
        self.list
    }

    /// Records that the file names a currency at `place`. Returns the error if it has named another one before.
    fn conflict(&mut self, named: &str, place: impl FnOnce() -> String, ignore: Option<&str>) -> Option<String> {
        match &self.list.currency {
            Some(known) if currency::fits(named, &known.currency) => None,
            Some(known) if !currency::fits(&known.currency, named) => {
                Some(format!("the currency is {named} here, but {} in {}", known.currency, known.place))
            }
            // `USD` is more specific than `$`.
            Some(_) | None => {
                let (currency, ignore) = (named.to_owned(), ignore.map(str::to_owned));
                self.list.currency = Some(CurrencyMention { currency, place: place(), ignore });
                None
            }
        }
    }

    fn finish_notes(&mut self, errors: &mut FileErrors) {
        for (named, doubt) in std::mem::take(&mut self.notes.currencies) {
            if let Some(what) = self.conflict(named, || format!("the note at {}", doubt.place), Some(&doubt.ignore)) {
                let hint = format!("{MIXED_CURRENCY_HINT}, or skip the note with {}", doubt.ignore);
                errors.at(doubt.place, what, hint);
                errors.offer(doubt.answers);
            }
        }
        let dating = EffectiveDates {
            now: self.list.now,
            from: self.list.begin,
            are_all_rows_dated: !self.blanks.has_undated_row,
        };
        self.notes.finish(dating, errors);
        self.ignored_notes.finish(&self.profile, errors);
    }

    fn put_held(&mut self, errors: &mut FileErrors) {
        let held = std::mem::take(&mut self.held);
        match (self.dates.order(), held.first()) {
            (Some(order), _) => held.iter().for_each(|draft| self.put(draft, order, errors)),
            (None, Some(first)) => {
                let date = [first.from, first.to].into_iter().flatten().find(|date| date.is_ambiguous());
                let [one, other] = [DateOrder::DayFirst, DateOrder::MonthFirst]
                    .map(|order| date.and_then(|date| date.begin(order, None)).map_or_else(String::new, show_short));
                let what = format!("the date can be {one} or {other}, and no other date in the file settles it");
                errors.line(first.line, what, "choose with --dates day-first or --dates month-first".into());
                errors.offer(ImportQuestionAnswer::each("dates", &["day-first", "month-first"]));
                // Only US carriers price by jurisdiction.
                if first.price.qualifier.jurisdiction().is_some() {
                    errors.propose(1);
                }
            }
            (None, None) => {}
        }
    }

    fn put(&mut self, draft: &DraftPrice, order: DateOrder, errors: &mut FileErrors) {
        let zone = self.dates.zone.as_ref();
        let from = draft.from.and_then(|date| date.begin(order, zone));
        let to =
            draft.to.and_then(|date| if self.is_last_day { date.end(order, zone) } else { date.begin(order, zone) });
        self.blanks.has_future_date |= from.is_some_and(|from: Wall| from > self.list.now);
        let (price, line) = (Price { from: from.or(self.list.begin), to, ..draft.price }, draft.line);
        if let (Some(begin), Some(end)) = (price.from, price.to)
            && end <= begin
        {
            let what = format!("the rate for {} ends before it begins", price.prefix);
            return errors.line(line, what, "correct the dates".into());
        }
        let qualifier = self.is_qualified.then_some(price.qualifier);
        let removal = RateRemoval { prefix: price.prefix, qualifier, since: price.from };
        if draft.status == RateStatus::Absent {
            if !price.qualifier.is_surcharge() {
                self.unpriced.count(line);
            }
            return self.list.removed.push(removal);
        }
        if draft.status == RateStatus::Deleted {
            let (deleted, tally) = &mut self.deleted;
            tally.count(line);
            if *deleted == DeletedPrefixPolicy::Removed {
                return self.list.removed.push(removal);
            }
        }
        let Some(first) = self.seen.entry(price.qualifier).or_default().again(price.prefix, price.from, line) else {
            if price.closed {
                self.closed.count(line);
            } else if price.rate.is_zero() && !price.qualifier.is_surcharge() {
                self.free.count(line);
            }
            return self.list.rates.put(&price);
        };
        // An exact duplicate is harmless.
        if let Some(was) = self.list.rates.same(&price).filter(|was| *was != price) {
            // Only rates that differ in nothing but their amount can be compared.
            let is_comparable = was == Price { rate: was.rate, destination: was.destination, ..price };
            if let Some(choice) = self.profile.duplicates.filter(|_| is_comparable) {
                self.duplicates.count(line);
                if (price.rate > was.rate) == (choice == DuplicateRatePolicy::Highest) {
                    self.list.rates.put(&price);
                }
                return;
            }
            let from = price.from.map_or(String::new(), |from| format!(" from {}", show_short(from)));
            let what =
                format!("{}{from} has two rates: {} on line {first} and {} here", price.prefix, was.rate, price.rate);
            let option =
                if is_comparable { ", or choose with --duplicates highest or --duplicates lowest" } else { "" };
            errors.line(line, what, format!("remove one of the lines{option}"));
            errors.offer(ImportQuestionAnswer::each(
                "duplicates",
                if is_comparable { &["highest", "lowest"] } else { &[] },
            ));
        }
    }
}
