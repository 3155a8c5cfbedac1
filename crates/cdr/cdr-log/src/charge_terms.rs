//! The [`ChargeTerms`] of a row's charges: what their tariffs record beyond the other CDR columns.

use call_record::CdrRow;
use cdr::{ChargeTerms, CurrencyConversion};
use rating::Tariff;
use schema::Prefix;

/// `None` for a call that an older release answered.
pub(crate) fn terms_of_row(row: &CdrRow, tariff: &Tariff) -> Option<ChargeTerms> {
    let basis = tariff.basis?;
    let called = row.extension.destination.and_then(|it| it.number()).map(schema::E164::digits);
    let caller = row.caller_in.trim_start_matches('+').parse::<Prefix>().ok();
    let unless = |digits: Prefix, in_column| (Some(digits) != in_column).then(|| digits.to_string());
    Some(ChargeTerms {
        posted: basis.conversion.map(|(currency, exchange_rate)| {
            let amount = ledger::converted(tariff.charge(row.duration_ms).amount, exchange_rate).to_decimal();
            CurrencyConversion { amount, currency, exchange_rate }
        }),
        bundle: basis.bundle.map(|(name, _)| name.as_str().to_owned()),
        jurisdiction: basis.jurisdiction,
        first_rate: tariff.first_rate,
        short_call_fee: Some(tariff.short_calls.fee).filter(|fee| !fee.is_zero()),
        refunded_ms: None,
        earlier_ms: Some(tariff.earlier_ms).filter(|ms| *ms > 0),
        rated_number: unless(basis.digits, called),
        short_code: basis.is_short_code,
        rated_caller: unless(basis.caller, caller),
        rated_at_ms: (basis.at != row.started).then_some(basis.at.0),
    })
}

/// The value of the column `sell_terms` or `buy_terms`.
pub(crate) fn format_terms(row: &CdrRow, tariff: Option<&Tariff>) -> String {
    let terms = tariff.and_then(|tariff| terms_of_row(row, tariff)).filter(|terms| *terms != ChargeTerms::default());
    terms.and_then(|terms| serde_json::to_string(&terms).ok()).unwrap_or_default()
}
