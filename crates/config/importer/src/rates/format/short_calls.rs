//! Reads the grace period and the short-call fee of a row.

use super::RateSheetFormat;
use super::row::has_own_header;
use crate::cells::{AlreadyReportedError, RecordCells};
use crate::file_errors::FileErrors;
use crate::money::{PriceCell, PriceUnit, money};
use crate::rates::fields::{GRACE_PERIOD_FIELD, SHORT_CALL_FEE_FIELD, SHORT_CALL_SECONDS_FIELD};
use crate::values::seconds;
use schema::ShortCalls;

impl RateSheetFormat {
    /// `rate` is the row's rate with the unit of its header.
    pub(super) fn read_short_calls(
        &mut self,
        cells: &RecordCells<'_>,
        rate: (&PriceCell, PriceUnit),
        errors: &mut FileErrors,
    ) -> Result<ShortCalls, AlreadyReportedError> {
        let duration = |text: &str| seconds(text, 0, ShortCalls::MAX_SECONDS.into()).map(|seconds| seconds as u16);
        let [grace, limit] =
            [GRACE_PERIOD_FIELD, SHORT_CALL_SECONDS_FIELD].map(|field| cells.get(field, errors, duration));
        let fee = cells.get(SHORT_CALL_FEE_FIELD, errors, |text| money(text, self.decimal))?.unwrap_or(PriceCell::None);
        let (grace_seconds, seconds) = (grace?.unwrap_or(0), limit?.unwrap_or(0));
        if grace_seconds > 0 {
            confirm_grace(cells, errors);
        }
        self.check_fee_unit(rate, (SHORT_CALL_FEE_FIELD, &fee, self.short_call_unit), cells, errors);
        let fee =
            self.amount(fee, (SHORT_CALL_FEE_FIELD, self.short_call_unit, self.profile.fee_unit), cells, errors)?;
        let (field, what, hint) = match fee.filter(|fee| !fee.is_zero()) {
            Some(fee) if seconds > 0 => return Ok(ShortCalls { grace_seconds, seconds, fee }),
            Some(_) => (SHORT_CALL_FEE_FIELD, "the row does not say which calls are short", "add `short_call_seconds`"),
            None if seconds > 0 && cells.layout.place(SHORT_CALL_FEE_FIELD).is_none() => {
                (SHORT_CALL_SECONDS_FIELD, "the row does not say what short calls cost", "add `short_call_fee`")
            }
            None => return Ok(ShortCalls { grace_seconds, ..ShortCalls::NONE }),
        };
        cells.wrong(field, errors, what, &format!("{hint} as a column, or skip this one with --ignore-column"));
        errors.offer(cells.layout.place(field).map(|place| cells.layout.ignore_answer(place)));
        Err(AlreadyReportedError)
    }
}

/// Asks what a carrier means by grace: most bill a longer call in full, but some deduct the seconds from every call.
fn confirm_grace(cells: &RecordCells<'_>, errors: &mut FileErrors) {
    let layout = cells.layout;
    if let Some(place) = layout
        .place(GRACE_PERIOD_FIELD)
        .filter(|_| !layout.is_explicit(GRACE_PERIOD_FIELD) && !has_own_header(layout, GRACE_PERIOD_FIELD))
    {
        let what = "the grace period can make short calls free, or be deducted from every call";
        let (map, ignore) = (layout.map_option(place, "grace_seconds"), layout.ignore_option(place));
        cells.wrong(
            GRACE_PERIOD_FIELD,
            errors,
            what,
            &format!("confirm the former with {map}, or skip it with {ignore}"),
        );
        errors.offer([layout.map_answer(place, "grace_seconds").proposed(), layout.ignore_answer(place)]);
    }
}
