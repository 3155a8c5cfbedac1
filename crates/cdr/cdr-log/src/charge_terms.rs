//! The [`Terms`] of a row's charges: what their tariffs record beyond the other CDR columns.

use call::record::Row;
use cdr::{Conversion, Terms};
use rating::Tariff;
use schema::Prefix;

/// `None` for a call that an older release answered. Only a charge that an account `pays` can be re-rated, so only it
/// records how its rate was selected.
pub(crate) fn of(row: &Row, tariff: &Tariff, pays: bool) -> Option<Terms> {
    let basis = tariff.basis?;
    let called = row.extension.destination.and_then(|it| it.number()).map(schema::E164::digits);
    let caller = row.caller_in.trim_start_matches('+').parse::<Prefix>().ok();
    let unless = |digits: Prefix, in_column| (pays && Some(digits) != in_column).then(|| digits.to_string());
    Some(Terms {
        posted: basis.conversion.map(|(currency, exchange_rate)| {
            let amount = ledger::converted(tariff.charge(row.duration_ms).amount, exchange_rate).to_decimal();
            Conversion { amount, currency, exchange_rate }
        }),
        bundle: basis.bundle.map(|(name, _)| name.as_str().to_owned()),
        jurisdiction: basis.jurisdiction.filter(|_| pays),
        first_rate: tariff.first_rate,
        short_call_fee: Some(tariff.short_calls.fee).filter(|fee| !fee.is_zero()),
        refunded_ms: None,
        earlier_ms: Some(tariff.earlier_ms).filter(|ms| *ms > 0),
        rated_number: unless(basis.digits, called),
        short_code: pays && basis.is_short_code,
        rated_caller: unless(basis.caller, caller),
        rated_at_ms: (pays && basis.at != row.started).then_some(basis.at.0),
    })
}

/// The value of the column `sell_terms` or `buy_terms`.
pub(crate) fn written(row: &Row, tariff: Option<&Tariff>, pays: bool) -> String {
    let terms = tariff.and_then(|tariff| of(row, tariff, pays)).filter(|terms| *terms != Terms::default());
    terms.and_then(|terms| serde_json::to_string(&terms).ok()).unwrap_or_default()
}
