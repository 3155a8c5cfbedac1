//! Reads a partner's CDR file, for reconciliation with our own CDRs, or that of another switch.

mod layouts;
mod parties;
mod requests;

pub use parties::CallParties;

use super::cells::{AlreadyReportedError, RecordCells};
use super::columns::{ColumnLayout, FieldSpec};
use super::dates::{CellDateTime, DateParser};
use super::file_errors::FileErrors;
use super::list::InterpretationReport;
use super::money::{PriceCell, PriceUnit, may_part_thousands, money};
use super::preview::ImportQuestionAnswer;
use super::sheet::{ImportFormat, SheetReader, reader};
use super::spelling::words;
use super::values::{CellResult, problem, whole};
use crate::DateOrder;
use layouts::{CdrLayout, channel_peer};
use primitives::clock::Wall;
use requests::{AccountedRequests, RequestKind};
use rust_decimal::Decimal;
use rust_decimal::prelude::ToPrimitive as _;
use schema::import_options::{DecimalSign, EMPTY_CELL_MARKER, ImportOptions};
use std::path::Path;
use std::sync::LazyLock;

const CDR_CALLED_FIELD: usize = 0;
const CDR_CALLER_FIELD: usize = 1;
const CDR_START_FIELD: usize = 2;
const CDR_ANSWER_FIELD: usize = 3;
const CDR_END_FIELD: usize = 4;
const CDR_DATE_FIELD: usize = 5;
const CDR_BILLED_DURATION_FIELD: usize = 6;
const CDR_DURATION_FIELD: usize = 7;
const CDR_DURATION_MS_FIELD: usize = 8;
const CDR_MINUTES_FIELD: usize = 9;
const CDR_AMOUNT_FIELD: usize = 10;
const CDR_CURRENCY_FIELD: usize = 11;
const CDR_DESTINATION_FIELD: usize = 12;
const CDR_CALLED_IN_FIELD: usize = 13;
/// The fields of [`parties::CDR_PARTY_COLUMNS`].
const CDR_ACCOUNT_FIELD: usize = CdrFileFormat::COLUMNS.len();
const CDR_VENDOR_FIELD: usize = CDR_ACCOUNT_FIELD + 1;
const CDR_COST_FIELD: usize = CDR_ACCOUNT_FIELD + 2;

/// The fields that can give a call's time and its duration, the preferred one first.
const CDR_TIME_FIELDS: [usize; 4] = [CDR_ANSWER_FIELD, CDR_START_FIELD, CDR_END_FIELD, CDR_DATE_FIELD];
const CDR_DURATION_SOURCE_FIELDS: [usize; 4] =
    [CDR_BILLED_DURATION_FIELD, CDR_DURATION_FIELD, CDR_DURATION_MS_FIELD, CDR_MINUTES_FIELD];

const MINUTE_WORDS: [&str; 5] = ["min", "mins", "minute", "minutes", "minuten"];
/// The longest duration that is accepted, in milliseconds: 31 days.
const MAX_CALL_DURATION_MS: u64 = 31 * 86_400_000;
/// The longest phone number that is accepted, with any prefix.
const MAX_CDR_NUMBER_DIGITS: usize = 40;

/// One call in a partner's file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartnerCall {
    /// Its line in the file.
    pub line: u32,
    /// When it started or was answered, or ended if [`PartnerCallList::has_end_times`].
    pub time: Wall,
    /// The digits of the calling number; empty if it is unknown.
    pub caller: Box<str>,
    /// The digits of the called number.
    pub called: Box<str>,
    /// The billed duration or else the actual one, in milliseconds.
    pub duration_ms: u64,
    /// The charge in millionths of the currency, if the file has amounts.
    pub amount: Option<i64>,
}

/// The calls in a partner's file.
#[derive(Clone, Debug, Default)]
pub struct PartnerCallList {
    /// The calls that have a duration or a charge, in the order of the file.
    pub calls: Vec<PartnerCall>,
    /// For the file of another switch: the parties of each of `calls`.
    pub parties: Vec<CallParties>,
    /// The most decimal places of any cost.
    pub cost_decimals: u32,
    /// The number of other calls.
    pub unanswered: usize,
    /// Whether the times are those at which the calls ended.
    pub has_end_times: bool,
    /// The most decimal places of any amount.
    pub amount_decimals: u32,
    /// The most decimal places of any duration in minutes; 0 if durations have another unit.
    pub minute_decimals: u32,
    /// The ISO 4217 code of the amounts, if the file names one.
    pub currency: Option<String>,
    /// How the file was read.
    pub report: InterpretationReport,
}

reader! {
    /// Reads a partner's CDR file.
    Calls of CdrFileFormat => PartnerCallList
}

impl Calls {
    /// The options of a [`ImportOptions`] that apply to CDR files.
    pub const OPTIONS: &[&str] = &["column", "ignore_column", "timezone", "dates", "decimal", "sheet"];

    /// Creates a reader. `file` is the path shown in error messages.
    #[must_use]
    pub fn new(file: &Path) -> Self {
        Self { sheet: SheetReader::new(file, CdrFileFormat::default()) }
    }

    /// Creates a reader for the CDRs of another switch, which name each call's customer and vendor.
    #[must_use]
    pub fn of_switch(file: &Path) -> Self {
        Self { sheet: SheetReader::new(file, CdrFileFormat { is_of_switch: true, ..CdrFileFormat::default() }) }
    }
}

#[derive(Default)]
struct CdrFileFormat {
    dates: DateParser,
    decimal: Option<DecimalSign>,
    /// The fields from which the time and the duration are read.
    time: usize,
    duration: usize,
    /// Milliseconds per unit of the duration.
    duration_unit: u32,
    amount_unit: PriceUnit,
    cost_unit: PriceUnit,
    is_of_switch: bool,
    known_layout: Option<CdrLayout>,
    /// Set if the file has a line per SIP request.
    requests: Option<AccountedRequests>,
    /// The column of the calling number, which many switches write more than once.
    caller_place: Option<usize>,
    /// The number of calls to a name, such as Asterisk's extension `s`.
    calls_to_names: usize,
    names: parties::NameInterner,
    /// Whether a number has a decimal comma, and the first line with one such as `1.234`, which is then ambiguous.
    has_decimal_comma: bool,
    grouped_line: Option<u32>,
    /// The time of each call as written, until the order of day and month is known. `None` for a Unix time.
    stamps: Vec<Option<CellDateTime>>,
    list: PartnerCallList,
}

impl CdrFileFormat {
    fn into_list(self) -> PartnerCallList {
        self.list
    }

    /// Reads a line, which is a call unless the file has a line per SIP request.
    fn line(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<(), AlreadyReportedError> {
        match self.requests.as_ref().map(|requests| requests.kind(cells)) {
            None | Some(RequestKind::AnsweredInvite) => self.call(cells, errors)?,
            Some(RequestKind::FailedInvite) => self.list.unanswered += 1,
            Some(RequestKind::Bye) => {
                let (time, stamp) =
                    cells.need(self.time, errors, |text| self.time(cells.text(CDR_DATE_FIELD), text))?;
                if self.is_of_switch {
                    self.list.parties.push(CallParties::default());
                }
                self.add_call(PartnerCall { line: cells.line(), time, ..PartnerCall::default() }, stamp, cells);
            }
            Some(RequestKind::Other) => {}
        }
        Ok(())
    }

    fn add_call(&mut self, call: PartnerCall, stamp: Option<CellDateTime>, cells: &RecordCells<'_>) {
        self.list.calls.push(call);
        self.stamps.push(stamp);
        if let Some(requests) = &mut self.requests {
            requests.add(cells);
        }
    }

    fn call(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<(), AlreadyReportedError> {
        let duration_ms = cells.get(self.duration, errors, |text| self.duration_ms(text))?.unwrap_or(0);
        let amount = cells.get(CDR_AMOUNT_FIELD, errors, |text| self.amount(CDR_AMOUNT_FIELD, text))?.unwrap_or(0);
        for text in [self.duration, CDR_AMOUNT_FIELD, CDR_COST_FIELD].map(|field| cells.text(field)) {
            self.has_decimal_comma |= text.rfind(',') > text.rfind('.');
            if may_part_thousands(text, Some(DecimalSign::Comma)) {
                self.grouped_line.get_or_insert(cells.line());
            }
        }
        if duration_ms == 0 && amount == 0 && self.requests.is_none() {
            self.list.unanswered += 1;
            return Ok(());
        }
        // A switch also logs the calls to its menus and users, which no rate applies to.
        let called_user = cells.text(CDR_CALLED_FIELD).split('@').next().unwrap_or_default();
        if self.known_layout.is_some() && amount == 0 && !called_user.contains(|sign: char| sign.is_ascii_digit()) {
            self.calls_to_names += 1;
            return Ok(());
        }
        cells.get(CDR_CURRENCY_FIELD, errors, |text| self.note_currency(text))?;
        let mut called = cells.need(CDR_CALLED_FIELD, errors, digits)?;
        // The customer's trunk needs its tech prefix as it was dialled.
        if let Some(end) = cells
            .text(CDR_CALLED_FIELD)
            .rfind(['#', '*'])
            .filter(|end| self.is_of_switch && *end < MAX_CDR_NUMBER_DIGITS)
        {
            let (tech_prefix, number) = cells.text(CDR_CALLED_FIELD).split_at(end + 1);
            called = [tech_prefix, &digits(number).unwrap_or_default()].concat().into();
        }
        // A partner that bills an unanswered call has no answer time for it.
        let field = if self.time == CDR_ANSWER_FIELD && cells.text(CDR_ANSWER_FIELD).is_empty() {
            CDR_START_FIELD
        } else {
            self.time
        };
        let field = if cells.layout.place(field).is_some() { field } else { self.time };
        let (time, stamp) = cells.need(field, errors, |text| self.time(cells.text(CDR_DATE_FIELD), text))?;
        let caller = digits(self.caller(cells)).unwrap_or_default();
        let amount = cells.layout.place(CDR_AMOUNT_FIELD).map(|_| amount);
        if self.is_of_switch {
            self.add_parties(cells, errors)?;
        }
        self.add_call(PartnerCall { line: cells.line(), time, caller, called, duration_ms, amount }, stamp, cells);
        Ok(())
    }

    fn caller<'c>(&self, cells: &RecordCells<'c>) -> &'c str {
        self.caller_place.and_then(|place| cells.record.field(place)).unwrap_or_default()
    }

    fn add_parties(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<(), AlreadyReportedError> {
        let channel = self.known_layout.and_then(|layout| layout.channel);
        let is_channel = |field: usize| {
            channel.zip(cells.layout.place(field)).is_some_and(|(first, place)| place == first || place == first + 1)
        };
        let mut party = |field: usize, text: &str| {
            let name = if is_channel(field) { channel_peer(text).unwrap_or_default() } else { text };
            self.names.shared(&whole(name))
        };
        // Account codes are optional in these switches. A call without a customer is a finding, not a broken file.
        let account = if self.known_layout.is_some() && cells.text(CDR_ACCOUNT_FIELD).is_empty() {
            let peer = channel.and_then(|place| cells.record.field(place)).and_then(channel_peer);
            party(CDR_ACCOUNT_FIELD, peer.unwrap_or(EMPTY_CELL_MARKER)).map_err(|error| {
                errors.line(cells.line(), error.what, error.hint);
                AlreadyReportedError
            })?
        } else {
            cells.need(CDR_ACCOUNT_FIELD, errors, |text| party(CDR_ACCOUNT_FIELD, text))?
        };
        let vendor = cells.get(CDR_VENDOR_FIELD, errors, |text| party(CDR_VENDOR_FIELD, text))?.unwrap_or_default();
        let cost = cells.get(CDR_COST_FIELD, errors, |text| self.amount(CDR_COST_FIELD, text))?;
        // Customers have different currencies, so each line has its own.
        let currency = self.list.currency.take().and_then(|code| self.names.shared(&code).ok()).unwrap_or_default();
        let has_plus = [self.caller(cells), cells.text(CDR_CALLED_FIELD)]
            .map(|number| number.trim_start_matches("sip:").starts_with('+'));
        self.list.parties.push(CallParties { account, vendor, currency, cost, has_plus });
        Ok(())
    }

    /// Reads a date with a time of day, also as `20260131120000`, a time of day on `date`, or a Unix time in seconds
    /// or milliseconds.
    fn time(&mut self, date: &str, text: &str) -> CellResult<(Wall, Option<CellDateTime>)> {
        // Kamailio writes Unix times with a fraction.
        if text.find('.') == Some(10)
            && let Some(ms) =
                text.parse::<Decimal>().ok().and_then(|seconds| (seconds * Decimal::ONE_THOUSAND).to_u64())
        {
            return Ok((Wall(ms), None));
        }
        match (text.len(), text.parse::<u64>(), text.find(':')) {
            (10, Ok(seconds), _) => Ok((Wall(seconds * 1_000), None)),
            (13, Ok(ms), _) => Ok((Wall(ms), None)),
            (14, Ok(_), _) => {
                let [year, month, day, hour, minute, second] =
                    [0..4, 4..6, 6..8, 8..10, 10..12, 12..14].map(|digits| &text[digits]);
                Ok((Wall(0), Some(self.dates.read(0, &format!("{year}-{month}-{day} {hour}:{minute}:{second}"))?)))
            }
            (_, _, None) => problem(
                format!("{text:?} has no time of day"),
                "write 2026-01-31 12:00:00, or map the column of times with --column HEADER=start",
            ),
            (_, _, Some(0..=2)) => Ok((Wall(0), Some(self.dates.read(0, &format!("{date} {text}"))?))),
            (_, _, Some(_)) => Ok((Wall(0), Some(self.dates.read(0, text)?))),
        }
    }

    /// Reads `1:02:03`, `2:03`, or a number in the column's unit.
    fn duration_ms(&mut self, text: &str) -> CellResult<u64> {
        let invalid = || problem(format!("{text:?} is not a duration"), "write seconds, or h:mm:ss");
        let parts: Vec<&str> = text.trim_end_matches(" sec.").split(':').collect();
        let Some((last, larger)) = parts.split_last().filter(|(_, larger)| larger.len() <= 2) else { return invalid() };
        let number = match money(last, self.decimal) {
            Ok(PriceCell::Amount(number, unit)) if unit == PriceUnit::default() => number,
            Err(ambiguity) if !ambiguity.answers.is_empty() => return Err(ambiguity),
            Ok(PriceCell::Amount(..) | PriceCell::None) | Err(_) => return invalid(),
        };
        let unit = if larger.is_empty() { self.duration_unit } else { 1_000 };
        if unit == 60_000 {
            self.list.minute_decimals = self.list.minute_decimals.max(number.scale());
        }
        let minutes = larger.iter().try_fold(0, |sum, part| Some(sum * 60 + u64::from(part.parse::<u32>().ok()?)));
        let rest = number.checked_mul(unit.into()).and_then(|ms| ms.round().to_u64());
        let total = minutes.zip(rest).and_then(|(minutes, rest)| (minutes * 60_000).checked_add(rest));
        total.filter(|ms| *ms <= MAX_CALL_DURATION_MS).map_or_else(invalid, Ok)
    }

    fn amount(&mut self, field: usize, text: &str) -> CellResult<i64> {
        let PriceCell::Amount(amount, unit) = money(text, self.decimal)? else { return Ok(0) };
        let header = if field == CDR_COST_FIELD { self.cost_unit } else { self.amount_unit };
        if let Some(currency) = unit.currency.or(header.currency).filter(|_| field != CDR_COST_FIELD) {
            self.note_currency(currency)?;
        }
        let (shift, factor) = if unit.is_cents || header.is_cents { (2, 10_000) } else { (0, 1_000_000) };
        let decimals =
            if field == CDR_COST_FIELD { &mut self.list.cost_decimals } else { &mut self.list.amount_decimals };
        *decimals = (*decimals).max(amount.scale() + shift);
        let millionths = amount.checked_mul(Decimal::from(factor)).and_then(|amount| amount.round().to_i64());
        millionths.map_or_else(|| problem(format!("{text:?} is too large"), "correct it"), Ok)
    }

    /// Records a currency code. A symbol such as `$` stands for several currencies, and is ignored.
    fn note_currency(&mut self, text: &str) -> CellResult<()> {
        if text.len() != 3 || !text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            return Ok(());
        }
        let first = self.list.currency.get_or_insert_with(|| text.to_ascii_uppercase());
        if first.eq_ignore_ascii_case(text) {
            return Ok(());
        }
        problem(format!("this call is in {text}, but earlier ones are in {first}"), "make one file per currency")
    }
}

/// The digits of a phone number, or of the user part of a URI.
fn digits(text: &str) -> CellResult<Box<str>> {
    let user = whole(text.split(['@', ';']).next().unwrap_or_default());
    if user.contains("E+") || user.contains("e+") {
        return problem(format!("{text:?} has lost digits in a spreadsheet"), "ask for the original file");
    }
    if user.ends_with(['x', 'X', '*']) {
        return problem(format!("{text:?} is masked"), "ask for a file with complete numbers");
    }
    let digits: String = user.rsplit(':').next().unwrap_or_default().chars().filter(char::is_ascii_digit).collect();
    if !(1..=MAX_CDR_NUMBER_DIGITS).contains(&digits.len()) {
        return problem(format!("{text:?} is not a phone number"), "map the called number with --column HEADER=called");
    }
    Ok(digits.into())
}

fn mentions_minutes(header: &str) -> bool {
    words(header).any(|word| MINUTE_WORDS.contains(&&*word))
}

impl ImportFormat for CdrFileFormat {
    #[rustfmt::skip]
    const COLUMNS: &'static [FieldSpec] = &[
        FieldSpec::needed("called", &[
            "callednumber", "calledparty", "calledout", "callee", "dialed", "dialled", "dialednumber", "diallednumber",
            "destinationnumber", "dst", "to", "tonumber", "bnumber", "bparty", "dnis", "cld", "number", "zielrufnummer",
        ]),
        FieldSpec::repeated("caller", &[
            "calling", "callingnumber", "callingparty", "callernumber", "callerid", "calleridnumber", "callerout", "src",
            "source", "from", "fromnumber", "anumber", "aparty", "ani", "cli", "anrufer",
        ]),
        FieldSpec::optional("start", &[
            "started", "starttime", "startstamp", "callstart", "setuptime", "time", "calltime", "datetime", "timestamp",
            "beginn", "uhrzeit",
        ]),
        FieldSpec::optional("answer", &["answered", "answertime", "answerstamp", "connect", "connected", "connecttime"]),
        FieldSpec::optional("end", &["ended", "endtime", "endstamp", "callend", "disconnecttime", "releasetime", "ende"]),
        FieldSpec::optional("date", &["calldate", "startdate", "day", "datum"]),
        FieldSpec::optional("billed", &[
            "billsec", "billedseconds", "billedduration", "billableduration", "billableseconds", "billedminutes",
            "chargedduration", "chargedtime", "ratedduration", "buybilledseconds",
        ]),
        FieldSpec::optional("duration", &["callduration", "seconds", "secs", "talktime", "length", "dauer"]),
        FieldSpec::optional("duration_ms", &[]),
        FieldSpec::optional("minutes", &["mins", "minuten"]),
        FieldSpec::optional("amount", &[
            "cost", "callcost", "totalcost", "charge", "charged", "chargedamount", "price", "total", "sellamount",
            "buyamount", "betrag", "kosten",
        ]),
        FieldSpec::optional("currency", &["buycurrency"]),
        // Holds the called number if no other column does, and otherwise a name.
        FieldSpec::optional("destination", &[]),
        // The called number in another Tandem's export for a customer, whose `called_out` may be empty.
        FieldSpec::optional("called_in", &[]),
        // Not compared. These headers would otherwise be taken for the amount.
        FieldSpec::repeated("rate", &[
            "pricemin", "pricepermin", "priceperminute", "costmin", "costpermin", "costperminute",
        ]),
    ];

    const MAX_ROWS: usize = 1_000_000;

    const IGNORES_UNNAMED_COLUMNS: bool = true;

    fn recognise(&mut self, head: &[u8], profile: &mut ImportOptions) {
        if self.known_layout.is_none() {
            self.known_layout = CdrLayout::recognise(head, self.columns(), profile);
        }
    }

    fn columns(&self) -> &'static [FieldSpec] {
        static SWITCH_CDR_COLUMNS: LazyLock<Vec<FieldSpec>> =
            LazyLock::new(|| parties::with_parties(CdrFileFormat::COLUMNS));
        if self.is_of_switch { &SWITCH_CDR_COLUMNS } else { Self::COLUMNS }
    }

    fn settle(layout: &mut ColumnLayout) {
        // In a list of customers' calls, the cost is theirs.
        if layout.lacks(&[CDR_AMOUNT_FIELD, CDR_VENDOR_FIELD, CDR_COST_FIELD]) == [CDR_AMOUNT_FIELD, CDR_VENDOR_FIELD]
            && !layout.is_explicit(CDR_COST_FIELD)
        {
            layout.rename(CDR_COST_FIELD, CDR_AMOUNT_FIELD);
        }
        if !layout.is_explicit(CDR_CALLED_FIELD) {
            layout.rename(CDR_CALLED_IN_FIELD, CDR_CALLED_FIELD);
        }
        if layout.place(CDR_CALLED_FIELD).is_none() {
            layout.rename(CDR_DESTINATION_FIELD, CDR_CALLED_FIELD);
        }
    }

    fn is_row(cells: &RecordCells<'_>) -> bool {
        let has_duration = CDR_DURATION_SOURCE_FIELDS
            .into_iter()
            .any(|field| cells.text(field).starts_with(|sign: char| sign.is_ascii_digit()));
        // The line of a BYE may have neither a duration nor a number.
        has_duration || cells.record.written().any(|text| text == "BYE")
    }

    fn configure(&mut self, profile: &ImportOptions) {
        self.dates = DateParser::new(profile.dates);
        self.dates.zone.clone_from(&profile.timezone);
        self.decimal = profile.decimal;
    }

    fn check(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        if self.known_layout.is_some_and(|known| known.has_requests) {
            self.requests = AccountedRequests::of(layout);
        }
        let mapped_caller = layout.places(CDR_CALLER_FIELD).find(|place| layout.is_mapped(*place));
        self.caller_place = mapped_caller.or_else(|| layout.place(CDR_CALLER_FIELD));
        let mut choose = |fields: [usize; 4], name: &str| {
            let mapped = fields.into_iter().find(|field| *field != CDR_DATE_FIELD && layout.is_explicit(*field));
            mapped.or_else(|| fields.into_iter().find(|field| layout.place(*field).is_some())).unwrap_or_else(|| {
                let hint = format!("map one with --column HEADER={name}");
                errors.line(layout.line, format!("no column holds the calls' {name}"), hint);
                0
            })
        };
        // A call is priced by its start and its talk time, which Asterisk and FreeSWITCH call `billsec`.
        let is_rounded = layout
            .header(CDR_BILLED_DURATION_FIELD)
            .is_some_and(|header| !crate::spelling::plain(header).starts_with("billsec"));
        let times = if self.is_of_switch {
            [CDR_START_FIELD, CDR_ANSWER_FIELD, CDR_END_FIELD, CDR_DATE_FIELD]
        } else {
            CDR_TIME_FIELDS
        };
        let durations = if self.is_of_switch && is_rounded {
            [CDR_DURATION_MS_FIELD, CDR_DURATION_FIELD, CDR_BILLED_DURATION_FIELD, CDR_MINUTES_FIELD]
        } else {
            CDR_DURATION_SOURCE_FIELDS
        };
        self.time = choose(times, "start");
        let is_timed_by_bye = self.requests.is_some() && layout.lacks(&durations).len() == durations.len();
        self.duration = if is_timed_by_bye { CDR_DURATION_FIELD } else { choose(durations, "duration") };
        self.cost_unit = layout.header(CDR_COST_FIELD).map(PriceUnit::of_header).unwrap_or_default();
        self.list.has_end_times = self.time == CDR_END_FIELD;
        self.duration_unit = match self.duration {
            CDR_DURATION_MS_FIELD => 1,
            field if field == CDR_MINUTES_FIELD || layout.header(field).is_some_and(mentions_minutes) => 60_000,
            _ => 1_000,
        };
        let Some((place, header)) = layout.place(CDR_AMOUNT_FIELD).zip(layout.header(CDR_AMOUNT_FIELD)) else { return };
        self.amount_unit = PriceUnit::of_header(header);
        if mentions_minutes(header) && !layout.is_explicit(CDR_AMOUNT_FIELD) {
            let hint = format!("use {} or {}", layout.ignore_option(place), layout.map_option(place, "amount"));
            errors.cell(layout.line, place, header, "this may be a rate and not the call's charge".into(), hint);
        }
    }

    fn row(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) {
        // An error is already in `errors`.
        let _ = self.line(cells, errors);
        self.list.currency.take_if(|_| self.is_of_switch);
    }

    fn rows(&self) -> usize {
        self.list.calls.len()
    }

    fn finish(&mut self, report: InterpretationReport, errors: &mut FileErrors) {
        self.list.report = report;
        if let Some(known) = self.known_layout {
            self.list.report.notes.insert(0, format!("read with the layout of {}", known.name));
        }
        if self.calls_to_names > 0 {
            let note = format!("calls skipped because they are not to a number: {}", self.calls_to_names);
            self.list.report.notes.push(note);
        }
        if let Some(line) = self.grouped_line.filter(|_| self.has_decimal_comma && self.decimal.is_none()) {
            let what = "a point may separate thousands here, because other numbers have a decimal comma";
            errors.line(line, what.into(), "save the file without thousands separators".into());
        }
        let order = self.dates.order();
        for (call, stamp) in self.list.calls.iter_mut().zip(&self.stamps) {
            let Some(stamp) = stamp else { continue };
            let time = stamp.begin(order.unwrap_or(DateOrder::DayFirst), self.dates.zone.as_ref());
            let Some(time) = time.filter(|_| order.is_some() || !stamp.is_ambiguous()) else {
                let hint = "choose with --dates day-first or --dates month-first";
                errors.line(
                    call.line,
                    "the date is ambiguous: the day or the month may come first".into(),
                    hint.into(),
                );
                return errors.offer(ImportQuestionAnswer::each("dates", &["day-first", "month-first"]));
            };
            call.time = time;
        }
        if let Some(requests) = &self.requests {
            requests.pair(&mut self.list);
        }
    }
}
