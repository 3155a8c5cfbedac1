//! `[[exchange]]`: currency exchange rates.

use super::Currency;
use super::account::CURRENCY_SYNTAX;
use crate::column::fields::FieldReader;
use crate::column::syntax::{DECIMAL_SYNTAX, TIMESTAMP_SYNTAX};
use crate::column::table::table;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

table! {
    /// A currency exchange rate. If no rate is defined for a currency pair, Tandem uses the inverse of the opposite
    /// rate, or else a cross rate through a third currency. Derived rates are rounded to ten decimal places.
    #[section(heading = "`[[exchange]]`", since = 5)]
    #[check(check)]
    #[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Exchange {
        /// Source currency.
        from: Currency = CURRENCY_SYNTAX.required(),
        /// Target currency.
        to: Currency = CURRENCY_SYNTAX.required(),
        /// Value of one unit of `from` in `to`, such as `"0.9213"`.
        rate: Decimal = DECIMAL_SYNTAX.called("positive decimal in quotes").required(),
        /// Time at which the rate takes effect. It applies until the next rate for the same pair starts.
        since: Option<Wall> = TIMESTAMP_SYNTAX.optional(),
    }
}

fn check(row: &Exchange, fields: &FieldReader<'_, '_>) {
    if row.rate.is_zero() {
        fields.wrong("rate", "an exchange `rate` cannot be zero", "write what one unit of `from` is worth");
    }
    if row.from == row.to {
        fields.wrong("to", "`from` and `to` are the same currency", "write two different currencies");
    }
}
