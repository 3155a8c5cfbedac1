//! Shows the API's decimal amounts. Pages round them to the currency's minor unit; exports keep every digit.

use crate::list::Cell;
use crate::ui;
use maud::{Markup, html};
use rust_decimal::{Decimal, RoundingStrategy};

/// An amount as a float, for charts and sorting only.
pub(crate) fn float(amount: &str) -> f64 {
    amount.parse().unwrap_or_default()
}

pub(crate) fn decimal(amount: &str) -> Decimal {
    amount.parse().unwrap_or_default()
}

/// An amount such as `-1,234.50`.
pub(crate) fn rounded(amount: &str, currency: &str) -> String {
    let places = currency.parse().map_or(2, ledger::places);
    let mut value = decimal(amount).round_dp_with_strategy(places, RoundingStrategy::MidpointAwayFromZero);
    value.rescale(places);
    format!("{}{}", if value < Decimal::ZERO { "-" } else { "" }, ui::grouped(&value.abs().to_string()))
}

/// An amount such as `-1,234.50 EUR`.
pub(crate) fn text(amount: &str, currency: &str) -> String {
    format!("{} {currency}", rounded(amount, currency))
}

/// Like [`text`], with a subdued currency.
pub(crate) fn markup(amount: &str, currency: &str) -> Markup {
    html! { span.amount { (rounded(amount, currency)) " " span.unit { (currency) } } }
}

pub(crate) fn cell(amount: &str, currency: &str) -> Cell {
    Cell::markup(amount, html! { (rounded(amount, currency)) }).unit(currency).sort_key(float(amount))
}

/// An amount that is too small to round, without the zeros beyond the currency's minor unit.
fn exact(amount: &str, currency: &str) -> String {
    let mut value = decimal(amount).normalize();
    let places = value.scale().max(currency.parse().map_or(2, ledger::places));
    value.rescale(places);
    value.to_string()
}

/// Like [`cell`], for the charge of one call.
pub(crate) fn exact_cell(amount: &str, currency: &str) -> Cell {
    Cell::markup(amount, html! { (exact(amount, currency)) }).unit(currency).sort_key(float(amount))
}

pub(crate) fn optional_cell(amount: Option<&str>, currency: &str) -> Cell {
    amount.map_or_else(Cell::none, |amount| cell(amount, currency))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_amounts_lose_only_trailing_zeros() {
        assert_eq!(["0.078000", "1.500000", "0.000001"].map(|it| exact(it, "GBP")), ["0.078", "1.50", "0.000001"]);
    }

    #[test]
    fn amounts_are_rounded_to_the_minor_unit_of_their_currency() {
        for (amount, currency, shown) in [
            ("-1234.505", "EUR", "-1,234.51"),
            ("-0.004", "EUR", "0.00"),
            ("1234.5", "JPY", "1,235"),
            ("7", "KWD", "7.000"),
            ("7", "", "7.00"),
        ] {
            assert_eq!(rounded(amount, currency), shown);
        }
    }
}
