//! Turns the rows of a rate sheet into prices.

use super::header::{Zone, names_destinations, other_unit, zone};
use super::notes::{Dating, Notes, effective_date};
use super::prefixes::Prefixes;
use super::remark::{Remarks, known};
use super::review::{Kind, Review};
use super::spellings::{
    self, AREA, AREA_CODE, CLOSED, CONNECT_FEE, COUNTRY_CODE, CURRENCY, DELETED, DESTINATION, FROM, FROM_TIME,
    INCREMENT, INITIAL, NEXT, NPANXX, OPEN, PREFIX, RATE, STATUS, TO,
};
use super::{Deleted, Denomination, RateList, RateOptions, Silent};
use crate::breakout::Breakout;
use crate::digits::Prefix;
use crate::import::cells::{Cells, Told};
use crate::import::columns::{Column, Layout, plain, words};
use crate::import::currency;
use crate::import::dates::{DateOrder, Dates, Stamp};
use crate::import::list::{Report, Seen};
use crate::import::mistakes::{Mistakes, begin};
use crate::import::money::{DecimalSign, Money, Unit, money};
use crate::import::preview::Answer;
use crate::import::profile::{Duplicates, Profile, Scale, Status};
use crate::import::sheet::{Form, Note};
use crate::import::steps::steps;
use crate::import::values::{DAY, on_one_line, seconds};
use crate::rows::Price;
use crate::time::show_short;
use clock::Wall;
use jiff::tz::TimeZone;
use rust_decimal::Decimal;

/// The state of a rate sheet that is being read.
#[derive(Debug)]
pub(super) struct RateForm {
    list: RateList,
    profile: Profile,
    prefixes: Prefixes,
    remarks: Remarks,
    review: Review,
    notes: Notes,
    seen: Seen,
    /// The number of prefixes read so far, including duplicates.
    count: usize,
    dates: Dates,
    /// Rates held back until another date in the file shows whether day or month comes first.
    held: Vec<Draft>,
    /// The units of the rate and of the connect fee.
    units: [Unit; 2],
    has_reported_fee_unit: bool,
    decimal: Option<DecimalSign>,
    /// Whether the end date is the last valid day rather than the day after.
    is_last_day: bool,
    last: Option<Draft>,
    blanks: Blanks,
    sums: Sums,
    free: Tally,
    closed: Tally,
    duplicates: Tally,
    /// Rows whose destination name could not be stored.
    nameless: Tally,
    deleted: (Deleted, Tally),
}

/// A count of prefixes, and the first line with one.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    prefixes: usize,
    line: u32,
}

impl Tally {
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
struct Blanks {
    has_reported_increment: bool,
    has_undated_row: bool,
    has_future_date: bool,
    /// The first row that is not blocked and has an empty date in a column with a carrier's header.
    doubtful_date: Option<u32>,
}

/// Detects a last row without a label that holds the sums of the columns.
#[derive(Debug, Default)]
struct Sums {
    rows: usize,
    prefixes: u128,
    rates: Decimal,
    /// The line of the latest row, if it equals the sums of those above.
    line: Option<u32>,
}

impl Sums {
    fn add(&mut self, cells: &Cells<'_>, rate: Decimal) {
        // Two short prefixes may add up to a third by chance, but their rates are very unlikely to as well.
        let enough = if cells.layout.place(DESTINATION).is_some() { 2 } else { 3 };
        let prefix = cells.text(PREFIX).parse::<u64>().map_or(0, u128::from);
        self.line = (self.rows >= enough && prefix > 0 && (prefix, rate) == (self.prefixes, self.rates))
            .then_some(cells.line());
        (self.rows, self.prefixes, self.rates) =
            (self.rows + 1, self.prefixes + prefix, self.rates.saturating_add(rate));
    }
}

/// The hint in the error for a file with several currencies.
const ONE_CURRENCY: &str = "import each currency into a separate deck";

/// A price whose dates may still be ambiguous.
#[derive(Clone, Copy, Debug)]
struct Draft {
    price: Price,
    /// The billing increments that the row itself gives.
    initial: Option<u32>,
    next: Option<u32>,
    from: Option<Stamp>,
    to: Option<Stamp>,
    is_deleted: bool,
    line: u32,
}

impl Form for RateForm {
    const COLUMNS: &'static [Column] = spellings::COLUMNS;

    const MAX_ROWS: usize = 10_000_000;

    const ROW_BYTES: usize = 400;

    fn settle(layout: &mut Layout) {
        for code in [NPANXX, AREA_CODE, COUNTRY_CODE] {
            if layout.place(PREFIX).is_none() {
                layout.rename(code, PREFIX);
            }
        }
        // Next to an initial increment, `increment` is the subsequent one.
        if layout.place(INITIAL).is_some() && layout.place(NEXT).is_none() {
            layout.rename(INCREMENT, NEXT);
        }
        if let Some(place) = names_destinations(layout).filter(|_| layout.place(DESTINATION).is_none()) {
            layout.adopt(DESTINATION, place);
        }
    }

    fn configure(&mut self, profile: &Profile) {
        self.profile = profile.clone();
        self.dates = Dates::new(profile.dates.or(self.dates.order()));
        self.decimal = profile.decimal.or(self.decimal);
        self.deleted.0 = profile.deleted.unwrap_or(self.deleted.0);
        self.list.begin = profile.from.as_deref().and_then(|from| profile.date(from)).or(self.list.begin);
    }

    fn check(&mut self, layout: &Layout, mistakes: &mut Mistakes) {
        for (column, other) in [(INCREMENT, INITIAL), (INCREMENT, NEXT), (NPANXX, PREFIX)] {
            if let (Some(place), Some(_)) = (layout.place(column), layout.place(other)) {
                let what = format!("the file also has a column for `{}`", Self::COLUMNS[other].name);
                let mend = format!("skip one of them, for example with {}", layout.ignore_option(place));
                mistakes.cell(layout.line, place, &layout.headers[place], what, mend);
                let both = [column, other].into_iter().filter_map(|field| layout.place(field));
                mistakes.offer(both.map(|place| layout.ignore_answer(place)));
            }
        }
        check_setup_charge(layout, mistakes);
        self.check_units(layout, mistakes);
        self.check_dates(layout, mistakes);
        self.prefixes = Prefixes::of(layout, &self.profile);
        (self.remarks, self.review) = (Remarks::of(layout), Review::of(layout));
        // An area column holds either codes or names.
        for (column, kind) in [(DESTINATION, Kind::Name), (AREA, Kind::Identifier)] {
            if let Some(place) = layout.place(column).filter(|_| !layout.is_explicit(column)) {
                self.review.watch(place, kind, Self::COLUMNS[column].name);
            }
        }
        self.list.given_increments = self.profile.prefix_increments.iter().map(|(prefix, _)| *prefix).collect();
        self.list.silent = Silent {
            destination: layout.place(DESTINATION).is_none(),
            connect_fee: layout.place(CONNECT_FEE).is_none(),
            steps: layout.lacks(&[INITIAL, NEXT, INCREMENT]).len() == 3 && self.profile.increment.is_none(),
        };
    }

    /// Whether a line is a rate row rather than a heading or note. `Cuba,53,,,Blocked` is one: it blocks a whole
    /// country and needs no price.
    fn is_row(cells: &Cells<'_>) -> bool {
        let is_filled = |column: usize| !cells.text(column).is_empty();
        let has_status = || is_filled(STATUS) && known(cells.text(STATUS)) != Some(Status::Open);
        cells.text(COUNTRY_CODE).contains(|sign: char| sign.is_ascii_digit())
            && ([RATE, CLOSED, OPEN, DELETED].into_iter().any(is_filled) || has_status())
    }

    fn pass(&mut self, cells: &Cells<'_>) {
        self.prefixes.heading(cells);
    }

    fn note(&mut self, note: &Note<'_>, mistakes: &mut Mistakes) {
        // A note below the first row comes too late to date the rows.
        if self.count == 0 && self.list.begin.is_none() {
            self.list.begin = effective_date(note, &self.profile, mistakes);
        }
        self.notes.review(note, &self.profile, mistakes);
    }

    fn row(&mut self, cells: &Cells<'_>, mistakes: &mut Mistakes) {
        let name = cells.text(DESTINATION);
        self.review.row(cells, name, mistakes);
        let codes = self.prefixes.read(cells, name, mistakes);
        let is_nanp = codes.as_ref().is_ok_and(|codes| codes.iter().all(|code| code.symbols().next() == Some(b'1')));
        let draft = match self.last.filter(|_| is_code_alone(cells)) {
            Some(last) => Ok(Draft { line: cells.line(), ..last }),
            None => self.read(cells, is_nanp, mistakes),
        };
        let (Ok(codes), Ok(draft)) = (codes, draft) else { return };
        self.last = Some(draft);
        self.count += codes.len();
        self.sums.add(cells, draft.price.rate);
        for prefix in codes {
            let default = self.profile.increment_of(prefix).unwrap_or((1, 1));
            let (initial, next) = (draft.initial.unwrap_or(default.0), draft.next.unwrap_or(default.1));
            let draft = Draft { price: Price { prefix, initial, next, ..draft.price }, ..draft };
            let is_open = [draft.from, draft.to].into_iter().flatten().any(Stamp::is_ambiguous);
            match self.dates.order() {
                None if is_open => self.held.push(draft),
                order => self.put(&draft, order.unwrap_or(DateOrder::DayFirst), mistakes),
            }
        }
    }

    fn rows(&self) -> usize {
        self.count
    }

    fn finish(&mut self, report: Report, mistakes: &mut Mistakes) {
        self.put_held(mistakes);
        self.prefixes.finish(mistakes);
        self.finish_notes(mistakes);
        if let Some(line) =
            self.blanks.doubtful_date.filter(|_| self.blanks.has_future_date && self.list.begin.is_none())
        {
            let what = "the row has no effective date, but other rows begin in the future";
            mistakes.line(line, what.into(), "give the date of such rows with --from DATE".into());
            mistakes.offer([Answer::input("from", "", "DATE")]);
        }
        if let Some(label) = self.profile.from_note.as_ref().filter(|_| self.blanks.has_undated_row)
            && self.list.begin.is_none()
            && mistakes.is_empty()
        {
            let what = format!("no title above the rows gives an effective date after {label:?}");
            mistakes.line(1, what, "give it with --from DATE".into());
            mistakes.offer([Answer::input("from", "", "DATE")]);
        }
        if let Some(line) = self.sums.line {
            mistakes.line(
                line,
                "the last row holds the sums of the rows above".into(),
                "remove it, or label it `Total`".into(),
            );
        }
        let Report { columns, mut notes, mut warnings } = report;
        warnings.extend(self.duplicates.note("prefixes with two rates, of which --duplicates chose one"));
        warnings.extend(self.free.note("prefixes with a rate of zero"));
        warnings.extend(self.nameless.note("rows left without a destination name, because the node stores too many"));
        notes.extend(self.closed.note("blocked prefixes"));
        let (deleted, tally) = self.deleted;
        notes.extend(tally.note(match deleted {
            Deleted::Removed => "deleted prefixes that fall back to a shorter prefix",
            Deleted::Closed => {
                "deleted prefixes among them (with `--deleted removed` they fall back to a shorter prefix)"
            }
        }));
        self.list.report = Report { columns, notes, warnings };
    }
}

/// Asks about a setup charge next to a rental, because it may be the one-off price of a number rather than of a call.
fn check_setup_charge(layout: &Layout, mistakes: &mut Mistakes) {
    let is_rental = |header: &String| words(header).any(|word| matches!(&*word, "rental" | "monthly" | "mrc"));
    if let Some(place) = layout.place(CONNECT_FEE).filter(|place| plain(&layout.headers[*place]).starts_with("setup"))
        && !layout.is_explicit(CONNECT_FEE)
        && layout.headers.iter().any(is_rental)
    {
        let what = "next to a rental, this may be the one-off price of a number rather than a fee per call";
        let (map, ignore) = (layout.map_option(place, "connect_fee"), layout.ignore_option(place));
        let mend = format!("confirm the fee per call with {map}, or skip it with {ignore}");
        mistakes.cell(layout.line, place, &layout.headers[place], what.into(), mend);
        mistakes.offer(layout.answers(place, &["connect_fee"]));
    }
}

/// Whether a cell of the effective date says that the rate applies at once.
fn is_at_once(text: &str) -> bool {
    ["asap", "immediate", "immediately", "now", "sofort"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a decimal comma may have split a price: `44,0,0100,` has more fields than its header.
fn is_split(cells: &Cells<'_>, column: usize) -> bool {
    let is_whole = |place: usize| {
        let text = cells.record.field(place).unwrap_or_default();
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    let may_be = cells.layout.separator == b',' && cells.record.len() != cells.layout.headers.len();
    may_be && cells.layout.place(column).is_some_and(|place| is_whole(place) && is_whole(place + 1))
}

/// Whether a line has only a prefix, and so continues the destination above. In a file without destination names such a
/// line is a row that lacks its price.
fn is_code_alone(cells: &Cells<'_>) -> bool {
    let codes = [PREFIX, COUNTRY_CODE].into_iter().filter(|column| !cells.text(*column).is_empty()).count();
    cells.layout.place(DESTINATION).is_some() && cells.record.written().count() == codes
}

/// Whether a column has the header of our own format, in which an empty cell means the default.
fn has_own_header(layout: &Layout, column: usize) -> bool {
    column != INCREMENT && layout.header(column) == Some(RateForm::COLUMNS[column].name)
}

impl RateForm {
    pub(super) fn new(options: RateOptions) -> Self {
        let RateOptions { deck, from, replace, dates, decimal, deleted, now } = options;
        Self {
            list: RateList { now, begin: from, ..RateList::new(deck, replace) },
            profile: Profile::default(),
            prefixes: Prefixes::default(),
            remarks: Remarks::default(),
            review: Review::default(),
            notes: Notes::default(),
            seen: Seen::default(),
            count: 0,
            dates: Dates::new(dates),
            held: Vec::new(),
            units: [Unit::default(); 2],
            has_reported_fee_unit: false,
            decimal,
            is_last_day: false,
            last: None,
            blanks: Blanks::default(),
            sums: Sums::default(),
            free: Tally::default(),
            closed: Tally::default(),
            duplicates: Tally::default(),
            nameless: Tally::default(),
            deleted: (deleted, Tally::default()),
        }
    }

    pub(super) fn into_list(self) -> RateList {
        self.list
    }

    fn check_units(&mut self, layout: &Layout, mistakes: &mut Mistakes) {
        self.units =
            [RATE, CONNECT_FEE].map(|column| layout.header(column).map_or_else(Unit::default, Unit::of_header));
        for column in [RATE, CONNECT_FEE, INITIAL, NEXT, INCREMENT] {
            let Some(place) = layout.place(column) else { continue };
            let header = &layout.headers[place];
            let named =
                [RATE, CONNECT_FEE].iter().position(|money| *money == column).and_then(|at| self.units[at].currency);
            if let Some(what) =
                named.and_then(|named| self.conflict(named, || format!("column `{}`", begin(header)), None))
            {
                mistakes.cell(layout.line, place, header, what, ONE_CURRENCY.into());
            }
            let unit = [RATE, CONNECT_FEE].iter().position(|money| *money == column);
            if let Some((what, mend)) =
                other_unit(column, header).filter(|_| unit.and_then(|at| self.scale(at)).is_none())
            {
                mistakes.cell(layout.line, place, header, what.into(), mend.into());
                mistakes.offer(match column {
                    RATE => [
                        Answer::each("rate_unit", &["whole", "cents"]),
                        vec![Answer::input("rate_unit", "", "UNIT/SECONDS")],
                    ]
                    .concat(),
                    CONNECT_FEE => Answer::each("fee_unit", &["whole", "cents"]),
                    _ => vec![layout.ignore_answer(place)],
                });
            }
        }
    }

    /// The unit that the operator gave to rates (0) or fees (1).
    const fn scale(&self, unit: usize) -> Option<Scale> {
        if unit == 0 { self.profile.rate_unit } else { self.profile.fee_unit }
    }

    fn check_dates(&mut self, layout: &Layout, mistakes: &mut Mistakes) {
        self.is_last_day = layout.header(TO).is_some_and(|header| !header.eq_ignore_ascii_case("to"));
        self.dates.zone.clone_from(&self.profile.timezone);
        if let (Some(place), None) = (layout.place(FROM_TIME), layout.place(FROM)) {
            let mend = "map the date with --column \"HEADER=from\"";
            mistakes.cell(
                layout.line,
                place,
                &layout.headers[place],
                "the file has a column for the time of day, but none for the date".into(),
                mend.into(),
            );
        }
        if self.profile.timezone.is_some() {
            return;
        }
        for place in [FROM, FROM_TIME, TO].into_iter().filter_map(|column| layout.place(column)) {
            let header = &layout.headers[place];
            match zone(header) {
                Zone::Unnamed => {}
                Zone::Utc => self.dates.zone = Some(TimeZone::UTC),
                Zone::Other => {
                    let mend = "give it with --timezone, for example --timezone Europe/Berlin or --timezone +01:00";
                    mistakes.cell(
                        layout.line,
                        place,
                        header,
                        "the header names a time zone, which is not applied automatically".into(),
                        mend.into(),
                    );
                    mistakes.offer([Answer::input("timezone", "", "ZONE")]);
                }
            }
        }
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
                self.list.currency = Some(Denomination { currency, place: place(), ignore });
                None
            }
        }
    }

    fn finish_notes(&mut self, mistakes: &mut Mistakes) {
        for (named, doubt) in std::mem::take(&mut self.notes.currencies) {
            if let Some(what) = self.conflict(named, || format!("the note at {}", doubt.place), Some(&doubt.ignore)) {
                let mend = format!("{ONE_CURRENCY}, or skip the note with {}", doubt.ignore);
                mistakes.at(doubt.place, what, mend);
                mistakes.offer(doubt.answers);
            }
        }
        let dating =
            Dating { now: self.list.now, from: self.list.begin, are_all_rows_dated: !self.blanks.has_undated_row };
        self.notes.finish(dating, mistakes);
    }

    /// Parses one row of a rate sheet. Reads every cell even after an error, so that all errors are reported at once.
    fn read(&mut self, cells: &Cells<'_>, is_nanp: bool, mistakes: &mut Mistakes) -> Result<Draft, Told> {
        let (line, name) = (cells.line(), cells.text(DESTINATION));
        let status = self.remarks.status(cells, (name, is_nanp), &self.profile, mistakes)?;
        let closed = status != Status::Open;
        if let Some(column) = [RATE, CONNECT_FEE].into_iter().find(|column| is_split(cells, *column)) {
            let what =
                "the line does not have as many fields as the header, so a decimal comma may have split this one";
            cells.wrong(column, mistakes, what, "use a decimal point, and write every field");
            return Err(Told);
        }
        self.read_currency(cells, mistakes)?;
        let money = |text: &str| money(text, self.decimal);
        let is_priced = cells.text(RATE).contains(|sign: char| sign.is_ascii_digit());
        let rate = if closed && !is_priced { Ok(Money::None) } else { cells.need(RATE, mistakes, money) };
        let fee = cells.get(CONNECT_FEE, mistakes, money);
        let increment = self.read_increment(cells, closed, mistakes);
        let time = cells.text(FROM_TIME);
        let from = cells.get(FROM, mistakes, |text| match time {
            _ if is_at_once(text) => Ok(None),
            "" => self.dates.read(0, text).map(Some),
            _ => self.dates.read(0, &format!("{text} {time}")).map(Some),
        });
        let to = cells.get(TO, mistakes, |text| self.dates.read(1, text));
        let ((initial, next), from, to) = (increment?, from?, to?);
        let (is_dated, from) = (from.is_some(), from.flatten());
        if let (Ok(rate), Ok(Some(fee))) = (&rate, &fee) {
            self.check_fee_unit(rate, fee, cells, mistakes);
        }
        let rate = self.amount(rate?, 0, cells, mistakes)?;
        let connect_fee = self.amount(fee?.unwrap_or(Money::None), 1, cells, mistakes)?;
        self.blanks.has_undated_row |= from.is_none();
        if !is_dated && !closed && cells.layout.place(FROM).is_some() && !has_own_header(cells.layout, FROM) {
            self.blanks.doubtful_date.get_or_insert(line);
        }
        let destination =
            if name.contains('\u{fffd}') { Some(Breakout::NONE) } else { Breakout::imported(&on_one_line(name)) };
        let destination = destination.unwrap_or_else(|| {
            self.nameless.count(line);
            Breakout::NONE
        });
        let price = Price {
            prefix: Prefix::EMPTY,
            qualifier: crate::Qualifier::NONE,
            rate,
            first_rate: None,
            connect_fee,
            initial: 1,
            next: 1,
            from: None,
            to: None,
            closed,
            destination,
        };
        Ok(Draft { price, initial, next, from, to, is_deleted: status == Status::Deleted, line })
    }

    /// Reports a connect fee without a unit next to a rate in cents, because the fee could be in cents or in whole
    /// units. Mapping the column does not resolve that.
    fn check_fee_unit(&mut self, rate: &Money, fee: &Money, cells: &Cells<'_>, mistakes: &mut Mistakes) {
        let (Money::Amount(_, rate_unit), Money::Amount(amount, fee_unit)) = (rate, fee) else { return };
        let is_cents = rate_unit.is_cents || self.scale(0).map_or(self.units[0].is_cents, |scale| scale.is_cents);
        let is_bare = *fee_unit == Unit::default() && self.units[1] == Unit::default() && self.scale(1).is_none();
        if is_cents && is_bare && !amount.is_zero() && !std::mem::replace(&mut self.has_reported_fee_unit, true) {
            let mend = "give it with --fee-unit cents or --fee-unit whole";
            cells.wrong(CONNECT_FEE, mistakes, "the rate is in cents, but the fee has no unit", mend);
            mistakes.offer(Answer::each("fee_unit", &["cents", "whole"]));
        }
    }

    fn read_currency(&mut self, cells: &Cells<'_>, mistakes: &mut Mistakes) -> Result<(), Told> {
        let text = cells.text(CURRENCY);
        if text.is_empty() || self.list.currency.as_ref().is_some_and(|known| known.currency == text) {
            return Ok(());
        }
        let named = currency::named(text).map_or_else(|| begin(text).to_uppercase(), str::to_owned);
        let Some(what) = self.conflict(&named, || format!("line {}", cells.line()), None) else { return Ok(()) };
        cells.wrong(CURRENCY, mistakes, what, ONE_CURRENCY);
        Err(Told)
    }

    /// Reads a row's initial and subsequent billing increments, in seconds.
    fn read_increment(
        &mut self,
        cells: &Cells<'_>,
        is_closed: bool,
        mistakes: &mut Mistakes,
    ) -> Result<(Option<u32>, Option<u32>), Told> {
        let initial = cells.get(INITIAL, mistakes, |text| seconds(text, 0, DAY));
        let next = cells.get(NEXT, mistakes, |text| seconds(text, 1, DAY));
        let both = cells.get(INCREMENT, mistakes, steps);
        let (initial, next, both) = (initial?, next?, both?);
        let is_doubtful = |(column, is_blank): &(usize, bool)| {
            *is_blank && cells.layout.place(*column).is_some() && !has_own_header(cells.layout, *column)
        };
        let blank = [(INITIAL, initial.is_none()), (NEXT, next.is_none()), (INCREMENT, both.is_none())]
            .into_iter()
            .find(is_doubtful);
        if let Some((column, _)) = blank.filter(|_| !is_closed && self.profile.increment.is_none())
            && !std::mem::replace(&mut self.blanks.has_reported_increment, true)
        {
            let mend = "give the increment of such rows, for example with --increment 60/60 or --increment 1/1";
            cells.wrong(column, mistakes, "the row has no billing increment", mend);
            mistakes.offer(Answer::each("increment", &["1/1", "60/60"]).into_iter().chain([Answer::input(
                "increment",
                "",
                "INITIAL/NEXT",
            )]));
        }
        Ok(both.map_or((initial, next), |(initial, next)| (Some(initial), Some(next))))
    }

    /// An amount in whole units of its currency. `unit` indexes `self.units`.
    fn amount(
        &mut self,
        money: Money,
        unit: usize,
        cells: &Cells<'_>,
        mistakes: &mut Mistakes,
    ) -> Result<Decimal, Told> {
        let Money::Amount(amount, own) = money else { return Ok(Decimal::ZERO) };
        if let Some(what) =
            own.currency.and_then(|named| self.conflict(named, || format!("line {}", cells.line()), None))
        {
            cells.wrong([RATE, CONNECT_FEE][unit], mistakes, what, ONE_CURRENCY);
            return Err(Told);
        }
        let scale = self.scale(unit).unwrap_or(Scale { is_cents: self.units[unit].is_cents, seconds: 60 });
        let amount = if own.is_cents || scale.is_cents { amount / Decimal::ONE_HUNDRED } else { amount };
        Ok(match scale.seconds {
            60 => amount,
            seconds => (amount.saturating_mul(Decimal::from(60)) / Decimal::from(seconds)).round_dp(10),
        })
    }

    fn put_held(&mut self, mistakes: &mut Mistakes) {
        let held = std::mem::take(&mut self.held);
        match (self.dates.order(), held.first()) {
            (Some(order), _) => held.iter().for_each(|draft| self.put(draft, order, mistakes)),
            (None, Some(first)) => {
                let date = [first.from, first.to].into_iter().flatten().find(|date| date.is_ambiguous());
                let [one, other] = [DateOrder::DayFirst, DateOrder::MonthFirst]
                    .map(|order| date.and_then(|date| date.begin(order, None)).map_or_else(String::new, show_short));
                let what = format!("the date can be {one} or {other}, and no other date in the file settles it");
                mistakes.line(first.line, what, "choose with --dates day-first or --dates month-first".into());
                mistakes.offer(Answer::each("dates", &["day-first", "month-first"]));
            }
            (None, None) => {}
        }
    }

    fn put(&mut self, draft: &Draft, order: DateOrder, mistakes: &mut Mistakes) {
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
            return mistakes.line(line, what, "correct the dates".into());
        }
        if draft.is_deleted {
            let (deleted, tally) = &mut self.deleted;
            tally.count(line);
            if *deleted == Deleted::Removed {
                return self.list.removed.push((price.prefix, price.from));
            }
        }
        let Some(first) = self.seen.again(price.prefix, price.from, line) else {
            if price.closed {
                self.closed.count(line);
            } else if price.rate.is_zero() {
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
                if (price.rate > was.rate) == (choice == Duplicates::Highest) {
                    self.list.rates.put(&price);
                }
                return;
            }
            let from = price.from.map_or(String::new(), |from| format!(" from {}", show_short(from)));
            let what =
                format!("{}{from} has two rates: {} on line {first} and {} here", price.prefix, was.rate, price.rate);
            let option =
                if is_comparable { ", or choose with --duplicates highest or --duplicates lowest" } else { "" };
            mistakes.line(line, what, format!("remove one of the lines{option}"));
            mistakes.offer(Answer::each("duplicates", if is_comparable { &["highest", "lowest"] } else { &[] }));
        }
    }
}
