//! Reads the cells of one row of a rate sheet.

use super::{DraftPrice, MIXED_CURRENCY_HINT, RateSheetFormat, RateStatus};
use crate::cells::{AlreadyReportedError, RecordCells, is_nothing};
use crate::columns::ColumnLayout;
use crate::currency;
use crate::dates::CellDateTime;
use crate::file_errors::{FileErrors, begin};
use crate::money::{PriceCell, PriceUnit, money};
use crate::preview::ImportQuestionAnswer;
use crate::rates::fields::{
    CONNECT_FEE_FIELD, DESTINATION_NAME_FIELD, EFFECTIVE_FROM_FIELD, EFFECTIVE_TIME_FIELD, EFFECTIVE_TO_FIELD,
    FIRST_RATE_FIELD, INCREMENT_FIELD, INITIAL_INCREMENT_FIELD, NEXT_INCREMENT_FIELD, RATE_CURRENCY_FIELD, RATE_FIELD,
    RATE_SHEET_FIELDS, SHORT_CALL_FEE_FIELD,
};
use crate::rates::prices::PriceColumn;
use crate::rates::qualifiers::{combined, qualifier};
use crate::values::steps;
use crate::values::{MAX_INCREMENT_SECONDS, on_one_line, seconds};
use rust_decimal::Decimal;
use schema::DestinationName;
use schema::country::code_of;
use schema::digits::Prefix;
use schema::import_options::{ImportOptions, PrefixStatus, PriceColumnUnit};
use schema::qualifier::{RateConditions, RateQualifier};
use schema::{Price, ShortCalls};

/// Whether a cell of the effective date says that the rate applies at once.
fn is_at_once(text: &str) -> bool {
    ["asap", "immediate", "immediately", "now", "sofort"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a cell of the end date says that the rate does not end.
fn is_open_ended(text: &str) -> bool {
    ["never", "indefinite", "unlimited"].iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Whether a decimal comma may have split a price: `44,0,0100,` has more fields than its header.
fn is_split(cells: &RecordCells<'_>, column: usize) -> bool {
    let is_whole = |place: usize| {
        let text = cells.record.field(place).unwrap_or_default();
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    let may_be = cells.layout.separator == b',' && cells.record.len() != cells.layout.headers.len();
    may_be && cells.layout.places(column).any(|place| is_whole(place) && is_whole(place + 1))
}

/// Whether a column has the header of our own format, in which an empty cell means the default.
pub(super) fn has_own_header(layout: &ColumnLayout, column: usize) -> bool {
    column != INCREMENT_FIELD && layout.header(column) == Some(RATE_SHEET_FIELDS[column].name)
}

impl RateSheetFormat {
    /// Parses a row into `self.last`, with one draft per price column.
    pub(super) fn read(
        &mut self,
        cells: &RecordCells<'_>,
        codes: &[Prefix],
        errors: &mut FileErrors,
    ) -> Result<(), AlreadyReportedError> {
        self.last.clear();
        let is_nanp = codes.iter().all(|code| code.symbols().next() == Some(b'1'));
        let country = codes.first().filter(|_| self.is_qualified).and_then(|code| code_of(*code));
        let country = country.filter(|country| codes.iter().all(|code| country.begins(*code)));
        let of_row = self.qualifiers.read(cells, (&self.list.deck, &self.profile), country, errors)?;
        let text = |column: &PriceColumn| cells.record.field(column.place).unwrap_or_default();
        let is_optional = self.prices.iter().any(|column| !text(column).is_empty());
        let has_surcharges = self.prices.iter().any(|column| column.qualifier.is_surcharge());
        for at in 0..self.prices.len() {
            let column = self.prices[at];
            // Next to a surcharge, the origin says who pays that; the rate itself is for every caller.
            let of_row = match has_surcharges && !column.qualifier.is_surcharge() {
                true => qualifier(RateConditions { origin: None, ..of_row.conditions() }),
                false => Ok(of_row),
            };
            let qualifier = of_row.and_then(|of_row| combined(column.qualifier, of_row)).map_err(|error| {
                errors.line(cells.line(), error.what, error.hint);
                AlreadyReportedError
            })?;
            let is_absent =
                text(&column).is_empty() && is_optional || qualifier.is_surcharge() && is_nothing(text(&column));
            let draft = self.read_price(cells, PriceColumn { qualifier, ..column }, (is_nanp, is_absent), errors)?;
            self.last.push(draft);
        }
        Ok(())
    }

    /// Parses the rate in one price column. Reads every cell even after an error, so that all errors are reported at
    /// once.
    fn read_price(
        &mut self,
        cells: &RecordCells<'_>,
        column: PriceColumn,
        (is_nanp, is_absent): (bool, bool),
        errors: &mut FileErrors,
    ) -> Result<DraftPrice, AlreadyReportedError> {
        let (name, text) = (cells.text(DESTINATION_NAME_FIELD), cells.record.field(column.place).unwrap_or_default());
        let status = self.remarks.status(cells, (name, is_nanp, text), &self.profile, errors)?;
        let closed = status != PrefixStatus::Open;
        if let Some(field) =
            [RATE_FIELD, CONNECT_FEE_FIELD, SHORT_CALL_FEE_FIELD].into_iter().find(|field| is_split(cells, *field))
        {
            let what =
                "the line does not have as many fields as the header, so a decimal comma may have split this one";
            cells.wrong(field, errors, what, "use a decimal point, and write every field");
            return Err(AlreadyReportedError);
        }
        self.read_currency(cells, errors)?;
        let decimal = self.decimal;
        let money = |text: &str| money(text, decimal);
        let is_unpriced = is_absent || closed && !text.contains(|sign: char| sign.is_ascii_digit());
        let rate = if is_unpriced { Ok(PriceCell::None) } else { cells.need_at(column.place, errors, money) };
        let (first, fee) = (cells.get(FIRST_RATE_FIELD, errors, money), cells.get(CONNECT_FEE_FIELD, errors, money));
        let is_surcharge = column.qualifier.is_surcharge();
        let draft = self.read_terms(cells, closed || is_surcharge, errors)?;
        let (rate, mut fee) = (rate?, fee?.unwrap_or(PriceCell::None));
        let mut short_calls = self.read_short_calls(cells, (&rate, column.unit), errors)?;
        if is_surcharge
            && self.prices.iter().any(|other| other.place != column.place && !other.qualifier.is_surcharge())
        {
            // The fee belongs to the rate in the same row, and must not be charged twice.
            (fee, short_calls) = (PriceCell::None, ShortCalls::NONE);
        }
        if is_surcharge && !short_calls.is_none() {
            let what = "a surcharge cannot have a grace period or a short-call fee";
            errors.line(cells.line(), what.into(), "write them in the row of the destination's rate".into());
            return Err(AlreadyReportedError);
        }
        self.check_fee_unit((&rate, column.unit), (CONNECT_FEE_FIELD, &fee, self.fee_unit), cells, errors);
        let ImportOptions { rate_unit, fee_unit, .. } = self.profile;
        let rate = self.amount(rate, (RATE_FIELD, column.unit, rate_unit), cells, errors)?.unwrap_or_default();
        let connect_fee =
            self.amount(fee, (CONNECT_FEE_FIELD, self.fee_unit, fee_unit), cells, errors)?.unwrap_or_default();
        let first = self.amount(
            first?.unwrap_or(PriceCell::None),
            (FIRST_RATE_FIELD, self.first_unit, rate_unit),
            cells,
            errors,
        )?;
        let first_rate = first.filter(|first| *first != rate && !is_surcharge);
        let disposition = match status {
            // A surcharge cannot block a prefix.
            PrefixStatus::Closed | PrefixStatus::Deleted if is_surcharge => RateStatus::Absent,
            PrefixStatus::Deleted => RateStatus::Deleted,
            PrefixStatus::Open if is_absent => RateStatus::Absent,
            PrefixStatus::Open | PrefixStatus::Closed => RateStatus::Listed,
        };
        let price =
            Price { qualifier: column.qualifier, rate, first_rate, connect_fee, short_calls, closed, ..draft.price };
        Ok(DraftPrice { price, status: disposition, ..draft })
    }

    /// Parses the increments, dates and name of a row, into a draft without amounts.
    fn read_terms(
        &mut self,
        cells: &RecordCells<'_>,
        is_unbilled: bool,
        errors: &mut FileErrors,
    ) -> Result<DraftPrice, AlreadyReportedError> {
        let (line, name, time) = (cells.line(), cells.text(DESTINATION_NAME_FIELD), cells.text(EFFECTIVE_TIME_FIELD));
        let increment = self.read_increment(cells, is_unbilled, errors);
        let from = cells.get(EFFECTIVE_FROM_FIELD, errors, |text| match time {
            _ if is_at_once(text) => Ok(None),
            "" => self.dates.read(0, text).map(Some),
            _ => self.dates.read(0, &format!("{text} {time}")).map(Some),
        });
        let to = cells.get(EFFECTIVE_TO_FIELD, errors, |text| {
            if is_open_ended(text) {
                Ok(None)
            } else if is_at_once(text) {
                Ok(Some(CellDateTime::at(self.list.now)))
            } else {
                self.dates.read(1, text).map(Some)
            }
        });
        let ((initial, next), from, to) = (increment?, from?, to?);
        if from.is_none()
            && !is_unbilled
            && cells.layout.place(EFFECTIVE_FROM_FIELD).is_some()
            && !has_own_header(cells.layout, EFFECTIVE_FROM_FIELD)
        {
            self.blanks.doubtful_date.get_or_insert(line);
        }
        let from = from.flatten();
        let to = to.flatten();
        self.blanks.has_undated_row |= from.is_none();
        let destination = if name.contains('\u{fffd}') || name == "--" {
            Some(DestinationName::NONE)
        } else {
            DestinationName::imported(&on_one_line(name))
        };
        let destination = destination.unwrap_or_else(|| {
            self.nameless.count(line);
            DestinationName::NONE
        });
        let price = Price {
            prefix: Prefix::EMPTY,
            qualifier: RateQualifier::NONE,
            rate: Decimal::ZERO,
            first_rate: None,
            connect_fee: Decimal::ZERO,
            short_calls: ShortCalls::NONE,
            initial: 1,
            next: 1,
            from: None,
            to: None,
            closed: false,
            destination,
        };
        Ok(DraftPrice { price, initial, next, from, to, status: RateStatus::Listed, line })
    }

    /// Reports a fee without a unit next to a rate in cents, because the fee could be in cents or in whole
    /// units. Mapping the column does not resolve that.
    pub(super) fn check_fee_unit(
        &mut self,
        (rate, header): (&PriceCell, PriceUnit),
        (field, fee, fee_header): (usize, &PriceCell, PriceUnit),
        cells: &RecordCells<'_>,
        errors: &mut FileErrors,
    ) {
        let (PriceCell::Amount(_, rate_unit), PriceCell::Amount(amount, fee_unit)) = (rate, fee) else { return };
        let is_cents = rate_unit.is_cents || self.profile.rate_unit.map_or(header.is_cents, |scale| scale.is_cents);
        let is_bare =
            *fee_unit == PriceUnit::default() && fee_header == PriceUnit::default() && self.profile.fee_unit.is_none();
        if is_cents && is_bare && !amount.is_zero() && !std::mem::replace(&mut self.has_reported_fee_unit, true) {
            let hint = "give it with --fee-unit cents or --fee-unit whole";
            cells.wrong(field, errors, "the rate is in cents, but the fee has no unit", hint);
            errors.offer(ImportQuestionAnswer::each("fee_unit", &["cents", "whole"]));
        }
    }

    fn read_currency(&mut self, cells: &RecordCells<'_>, errors: &mut FileErrors) -> Result<(), AlreadyReportedError> {
        let text = cells.text(RATE_CURRENCY_FIELD);
        if text.is_empty() || self.list.currency.as_ref().is_some_and(|known| known.currency == text) {
            return Ok(());
        }
        let named = currency::named(text).map_or_else(|| begin(text).to_uppercase(), str::to_owned);
        let Some(what) = self.conflict(&named, || format!("line {}", cells.line()), None) else { return Ok(()) };
        cells.wrong(RATE_CURRENCY_FIELD, errors, what, MIXED_CURRENCY_HINT);
        Err(AlreadyReportedError)
    }

    /// Reads a row's initial and subsequent billing increments, in seconds.
    fn read_increment(
        &mut self,
        cells: &RecordCells<'_>,
        is_closed: bool,
        errors: &mut FileErrors,
    ) -> Result<(Option<u32>, Option<u32>), AlreadyReportedError> {
        let initial = cells.get(INITIAL_INCREMENT_FIELD, errors, |text| seconds(text, 0, MAX_INCREMENT_SECONDS));
        let next = cells.get(NEXT_INCREMENT_FIELD, errors, |text| seconds(text, 1, MAX_INCREMENT_SECONDS));
        let both = cells.get(INCREMENT_FIELD, errors, steps);
        let (initial, next, both) = (initial?, next?, both?);
        let is_doubtful = |(column, is_blank): &(usize, bool)| {
            *is_blank && cells.layout.place(*column).is_some() && !has_own_header(cells.layout, *column)
        };
        let blank = [
            (INITIAL_INCREMENT_FIELD, initial.is_none()),
            (NEXT_INCREMENT_FIELD, next.is_none()),
            (INCREMENT_FIELD, both.is_none()),
        ]
        .into_iter()
        .find(is_doubtful);
        if let Some((column, _)) = blank.filter(|_| !is_closed && self.profile.increment.is_none())
            && !std::mem::replace(&mut self.blanks.has_reported_increment, true)
        {
            let hint = "give the increment of such rows, for example with --increment 60/60 or --increment 1/1";
            cells.wrong(column, errors, "the row has no billing increment", hint);
            errors.offer(
                ImportQuestionAnswer::each("increment", &["1/1", "60/60"])
                    .into_iter()
                    .chain([ImportQuestionAnswer::input("increment", "", "INITIAL/NEXT")]),
            );
        }
        Ok(both.map_or((initial, next), |(initial, next)| (Some(initial), Some(next))))
    }

    /// An amount of a field in whole units of its currency, given the units of its header and of the options.
    pub(super) fn amount(
        &mut self,
        money: PriceCell,
        (field, header, given): (usize, PriceUnit, Option<PriceColumnUnit>),
        cells: &RecordCells<'_>,
        errors: &mut FileErrors,
    ) -> Result<Option<Decimal>, AlreadyReportedError> {
        let PriceCell::Amount(amount, own) = money else { return Ok(None) };
        if let Some(what) =
            own.currency.and_then(|named| self.conflict(named, || format!("line {}", cells.line()), None))
        {
            cells.wrong(field, errors, what, MIXED_CURRENCY_HINT);
            return Err(AlreadyReportedError);
        }
        let option = if matches!(field, CONNECT_FEE_FIELD | SHORT_CALL_FEE_FIELD) { "fee_unit" } else { "rate_unit" };
        if own.currency.is_some()
            && !own.is_cents
            && self.profile.recalled(option).any(|unit| unit.starts_with("cents"))
        {
            let hint = format!("give --{0} whole or --{0} cents", option.replace('_', "-"));
            cells.wrong(field, errors, "the amount names a currency, but the stored unit is cents", &hint);
            errors.offer(ImportQuestionAnswer::each(option, &["whole", "cents"]));
            return Err(AlreadyReportedError);
        }
        let scale = given.unwrap_or(PriceColumnUnit { is_cents: header.is_cents, seconds: 60 });
        let amount = if own.is_cents || scale.is_cents { amount / Decimal::ONE_HUNDRED } else { amount };
        Ok(Some(match scale.seconds {
            60 => amount,
            seconds => (amount.saturating_mul(Decimal::from(60)) / Decimal::from(seconds)).round_dp(10),
        }))
    }
}
