//! Checks the header of a rate sheet for units, currencies and time zones.

use super::{MIXED_CURRENCY_HINT, RateFormat};
use crate::columns::Layout;
use crate::file_errors::{FileErrors, begin};
use crate::money::PriceUnit;
use crate::preview::Answer;
use crate::rates::fields::{
    CONNECT_FEE, FIRST_RATE, FROM, FROM_TIME, GRACE, INCREMENT, INITIAL, NEXT, RATE, SHORT_CALL_FEE,
    SHORT_CALL_SECONDS, TO,
};
use crate::rates::header::{HeaderTimeZone, other_unit, zone};
use crate::spelling::{plain, words};
use jiff::tz::TimeZone;

/// Asks about a setup charge next to a rental, because it may be the one-off price of a number rather than of a call.
pub(super) fn check_setup_charge(layout: &Layout, errors: &mut FileErrors) {
    let is_rental = |header: &String| words(header).any(|word| matches!(&*word, "rental" | "monthly" | "mrc"));
    if let Some(place) = layout.place(CONNECT_FEE).filter(|place| plain(&layout.headers[*place]).starts_with("setup"))
        && !layout.is_explicit(CONNECT_FEE)
        && layout.headers.iter().any(is_rental)
    {
        let what = "next to a rental, this may be the one-off price of a number rather than a fee per call";
        let (map, ignore) = (layout.map_option(place, "connect_fee"), layout.ignore_option(place));
        let hint = format!("confirm the fee per call with {map}, or skip it with {ignore}");
        errors.cell(layout.line, place, &layout.headers[place], what.into(), hint);
        errors.offer(layout.answers(place, &["connect_fee"]));
    }
}

impl RateFormat {
    pub(super) fn check_units(&mut self, layout: &Layout, errors: &mut FileErrors) {
        let unit = |column: usize| layout.header(column).map_or_else(PriceUnit::default, PriceUnit::of_header);
        (self.first_unit, self.fee_unit) = (unit(FIRST_RATE), unit(CONNECT_FEE));
        self.short_call_unit = unit(SHORT_CALL_FEE);
        let fields =
            [RATE, FIRST_RATE, CONNECT_FEE, SHORT_CALL_FEE, INITIAL, NEXT, INCREMENT, GRACE, SHORT_CALL_SECONDS];
        for (column, place) in fields.into_iter().flat_map(|column| layout.places(column).map(move |at| (column, at))) {
            let header = &layout.headers[place];
            let column = match column {
                FIRST_RATE => RATE,
                SHORT_CALL_FEE => CONNECT_FEE,
                other => other,
            };
            let named = PriceUnit::of_header(header).currency.filter(|_| matches!(column, RATE | CONNECT_FEE));
            if let Some(what) =
                named.and_then(|named| self.conflict(named, || format!("column `{}`", begin(header)), None))
            {
                errors.cell(layout.line, place, header, what, MIXED_CURRENCY_HINT.into());
            }
            let (is_given, mut answers) = match column {
                RATE => (self.profile.rate_unit.is_some(), Answer::each("rate_unit", &["whole", "cents"])),
                CONNECT_FEE => (self.profile.fee_unit.is_some(), Answer::each("fee_unit", &["whole", "cents"])),
                _ => (false, vec![layout.ignore_answer(place)]),
            };
            answers.extend((column == RATE).then(|| Answer::input("rate_unit", "", "UNIT/SECONDS")));
            // No unit turns a percentage into an amount.
            let is_percent = header.contains('%');
            if let Some((what, hint)) = other_unit(column, header).filter(|_| !is_given || is_percent) {
                errors.cell(layout.line, place, header, what.into(), hint.into());
                errors.offer(if is_percent { vec![layout.ignore_answer(place)] } else { answers });
            }
        }
    }

    pub(super) fn check_dates(&mut self, layout: &Layout, errors: &mut FileErrors) {
        self.is_last_day = layout.header(TO).is_some_and(|header| !header.eq_ignore_ascii_case("to"));
        self.dates.zone.clone_from(&self.profile.timezone);
        if let (Some(place), None) = (layout.place(FROM_TIME), layout.place(FROM)) {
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
        for place in [FROM, FROM_TIME, TO].into_iter().filter_map(|column| layout.place(column)) {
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
                    errors.offer([Answer::input("timezone", "", "ZONE")]);
                }
            }
        }
    }
}
