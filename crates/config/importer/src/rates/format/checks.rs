//! Checks the header of a rate sheet for units, currencies and time zones.

use super::{MIXED_CURRENCY_HINT, RateSheetFormat};
use crate::columns::ColumnLayout;
use crate::file_errors::{FileErrors, begin};
use crate::money::PriceUnit;
use crate::preview::ImportQuestionAnswer;
use crate::rates::fields::{
    CONNECT_FEE_FIELD, EFFECTIVE_FROM_FIELD, EFFECTIVE_TIME_FIELD, EFFECTIVE_TO_FIELD, FIRST_RATE_FIELD,
    GRACE_PERIOD_FIELD, INCREMENT_FIELD, INITIAL_INCREMENT_FIELD, NEXT_INCREMENT_FIELD, RATE_FIELD,
    SHORT_CALL_FEE_FIELD, SHORT_CALL_SECONDS_FIELD,
};
use crate::rates::header::{HeaderTimeZone, other_unit, zone};
use crate::spelling::{plain, words};
use jiff::tz::TimeZone;

/// Asks about a setup charge next to a rental, because it may be the one-off price of a number rather than of a call.
pub(super) fn check_setup_charge(layout: &ColumnLayout, errors: &mut FileErrors) {
    let is_rental = |header: &String| words(header).any(|word| matches!(&*word, "rental" | "monthly" | "mrc"));
    if let Some(place) =
        layout.place(CONNECT_FEE_FIELD).filter(|place| plain(&layout.headers[*place]).starts_with("setup"))
        && !layout.is_explicit(CONNECT_FEE_FIELD)
        && layout.headers.iter().any(is_rental)
    {
        let what = "next to a rental, this may be the one-off price of a number rather than a fee per call";
        let (map, ignore) = (layout.map_option(place, "connect_fee"), layout.ignore_option(place));
        let hint = format!("confirm the fee per call with {map}, or skip it with {ignore}");
        errors.cell(layout.line, place, &layout.headers[place], what.into(), hint);
        errors.offer(layout.answers(place, &["connect_fee"]));
    }
}

impl RateSheetFormat {
    pub(super) fn check_units(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        let unit = |column: usize| layout.header(column).map_or_else(PriceUnit::default, PriceUnit::of_header);
        (self.first_unit, self.fee_unit) = (unit(FIRST_RATE_FIELD), unit(CONNECT_FEE_FIELD));
        self.short_call_unit = unit(SHORT_CALL_FEE_FIELD);
        let fields = [
            RATE_FIELD,
            FIRST_RATE_FIELD,
            CONNECT_FEE_FIELD,
            SHORT_CALL_FEE_FIELD,
            INITIAL_INCREMENT_FIELD,
            NEXT_INCREMENT_FIELD,
            INCREMENT_FIELD,
            GRACE_PERIOD_FIELD,
            SHORT_CALL_SECONDS_FIELD,
        ];
        for (column, place) in fields.into_iter().flat_map(|column| layout.places(column).map(move |at| (column, at))) {
            let header = &layout.headers[place];
            let column = match column {
                FIRST_RATE_FIELD => RATE_FIELD,
                SHORT_CALL_FEE_FIELD => CONNECT_FEE_FIELD,
                other => other,
            };
            let named =
                PriceUnit::of_header(header).currency.filter(|_| matches!(column, RATE_FIELD | CONNECT_FEE_FIELD));
            if let Some(what) =
                named.and_then(|named| self.conflict(named, || format!("column `{}`", begin(header)), None))
            {
                errors.cell(layout.line, place, header, what, MIXED_CURRENCY_HINT.into());
            }
            let (is_given, mut answers) = match column {
                RATE_FIELD => {
                    (self.profile.rate_unit.is_some(), ImportQuestionAnswer::each("rate_unit", &["whole", "cents"]))
                }
                CONNECT_FEE_FIELD => {
                    (self.profile.fee_unit.is_some(), ImportQuestionAnswer::each("fee_unit", &["whole", "cents"]))
                }
                _ => (false, vec![layout.ignore_answer(place)]),
            };
            answers
                .extend((column == RATE_FIELD).then(|| ImportQuestionAnswer::input("rate_unit", "", "UNIT/SECONDS")));
            // No unit turns a percentage into an amount.
            let is_percent = header.contains('%');
            if let Some((what, hint)) = other_unit(column, header).filter(|_| !is_given || is_percent) {
                errors.cell(layout.line, place, header, what.into(), hint.into());
                errors.offer(if is_percent { vec![layout.ignore_answer(place)] } else { answers });
            }
        }
    }

    pub(super) fn check_dates(&mut self, layout: &ColumnLayout, errors: &mut FileErrors) {
        self.is_last_day = layout.header(EFFECTIVE_TO_FIELD).is_some_and(|header| !header.eq_ignore_ascii_case("to"));
        self.dates.zone.clone_from(&self.profile.timezone);
        if let (Some(place), None) = (layout.place(EFFECTIVE_TIME_FIELD), layout.place(EFFECTIVE_FROM_FIELD)) {
            let hint = "map the date with --column \"HEADER=from\"";
            errors.cell(
                layout.line,
                place,
                &layout.headers[place],
                "the file has a column for the time of day, but none for the date".into(),
                hint.into(),
            );
        }
        if self.profile.timezone.is_some() {
            return;
        }
        for place in [EFFECTIVE_FROM_FIELD, EFFECTIVE_TIME_FIELD, EFFECTIVE_TO_FIELD]
            .into_iter()
            .filter_map(|column| layout.place(column))
        {
            let header = &layout.headers[place];
            match zone(header) {
                HeaderTimeZone::Unnamed => {}
                HeaderTimeZone::Utc => self.dates.zone = Some(TimeZone::UTC),
                HeaderTimeZone::Other => {
                    let hint = "give it with --timezone, for example --timezone Europe/Berlin or --timezone +01:00";
                    errors.cell(
                        layout.line,
                        place,
                        header,
                        "the header names a time zone, which is not applied automatically".into(),
                        hint.into(),
                    );
                    errors.offer([ImportQuestionAnswer::input("timezone", "", "ZONE")]);
                }
            }
        }
    }
}
