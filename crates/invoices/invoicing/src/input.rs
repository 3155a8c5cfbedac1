//! Checks the texts and amounts of one-off charges and corrections.

use crate::error::Error;
use ledger::credit::Money;
use schema::Currency;

/// The maximum length of a description, reason or reference, in characters.
const MAX_INPUT_TEXT_CHARS: usize = 200;
/// The largest amount, in currency units. It keeps the ledger's sums far from overflow.
const MAX_INPUT_AMOUNT: u64 = 1_000_000_000;

/// One line of text, without the spaces around it.
pub(crate) fn text(field: &'static str, text: &str) -> Result<String, Error> {
    let text = text.trim();
    if text.is_empty() || text.chars().count() > MAX_INPUT_TEXT_CHARS || text.contains(char::is_control) {
        return Err(Error::Invalid(
            field,
            format!("the {field} must have 1 to {MAX_INPUT_TEXT_CHARS} characters on one line"),
        ));
    }
    Ok(text.to_owned())
}

/// An amount other than zero in whole minor units, with an optional minus sign, times `quantity`.
pub(crate) fn amount(text: &str, quantity: u32, currency: Currency) -> Result<Money, Error> {
    let invalid = |what: String| Error::Invalid("amount", what);
    let signed = ledger::amount(text, Some(currency), true).map_err(|error| {
        let is_zero = error == ledger::PaymentError::Nothing;
        invalid(if is_zero { "the amount is zero; enter it without tax".to_owned() } else { error.to_string() })
    })?;
    ledger::amount(text.trim_start_matches('-'), Some(currency), false).map_err(|error| invalid(error.to_string()))?;
    let total = Money(signed.0.saturating_mul(quantity.into()));
    if total.to_decimal().abs() > MAX_INPUT_AMOUNT.into() {
        return Err(invalid(format!("the amount is above {MAX_INPUT_AMOUNT}; split it")));
    }
    Ok(total)
}
