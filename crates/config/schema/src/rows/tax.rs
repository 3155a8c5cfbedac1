//! `[[account.invoice.tax]]`: a tax with its dates and the charges that it applies to.

use super::{Name, words};
use crate::column::fields::FieldReader;
use crate::column::syntax::{DECIMAL_SYNTAX, TEXT_SYNTAX, ValueSyntax, keyword};
use crate::column::table::table;
use crate::column::value::{SpannedTomlValue, ValueResult, moment, price, problem};
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// A calendar day, stored as its midnight in UTC.
pub(super) const DATE_SYNTAX: ValueSyntax<Wall> = ValueSyntax::new("date", date, show_date).format("date");

words! {
    /// How a supply is taxed. These are the VAT categories S, Z, E, AE and O of EN 16931.
    TaxCategory {
        /// The seller charges the tax.
        Standard = "standard",
        /// Taxable at 0 %.
        Zero = "zero",
        /// Exempt from the tax.
        Exempt = "exempt",
        /// The customer accounts for the tax.
        ReverseCharge = "reverse_charge",
        /// Not subject to the tax.
        OutsideScope = "outside_scope",
    }
}

words! {
    /// A class of charges that can be taxed on its own.
    Supply {
        /// Any calls.
        Calls = "calls",
        /// Calls between two US states.
        Interstate = "interstate",
        /// Calls within a US state.
        Intrastate = "intrastate",
        /// North American calls for which a state is unknown.
        Indeterminate = "indeterminate",
        /// Calls that leave North America.
        International = "international",
        /// Monthly fees.
        Fees = "fees",
        /// One-off charges.
        OneOff = "one_off",
    }
}

impl Supply {
    /// Whether the charges are for calls.
    #[must_use]
    pub const fn is_calls(self) -> bool {
        !matches!(self, Self::Fees | Self::OneOff)
    }
}

table! {
    /// A [tax](../billing/taxes.md) on invoices. Taxes with different names add up. Of those with one name, the one that
    /// began last applies.
    #[section(heading = "`[[account.invoice.tax]]`")]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Tax {
        /// The name on the invoice.
        name: Name = TEXT_SYNTAX.or("VAT".into()),
        /// The rate in percent. Only the category `standard` has one, and requires it.
        percent: Option<Decimal> = DECIMAL_SYNTAX.called("percentage").read_by(percent).optional(),
        /// How the charges are taxed.
        category: TaxCategory = keyword().or(TaxCategory::Standard),
        /// Why no tax is charged, such as the provision of the law. It is printed on the invoice.
        reason: Option<Name> = TEXT_SYNTAX.optional(),
        /// The first day, in the customer's time zone.
        from: Option<Wall> = DATE_SYNTAX.optional(),
        /// The last day.
        through: Option<Wall> = DATE_SYNTAX.optional(),
        /// The charges that are taxed. An empty list taxes all.
        on: Vec<Supply> = keyword().set(),
    }
}

impl Tax {
    /// Whether the tax applies to a class of charges.
    #[must_use]
    pub fn covers(&self, supply: Supply) -> bool {
        self.on.is_empty() || self.on.contains(&supply) || supply.is_calls() && self.on.contains(&Supply::Calls)
    }

    pub(super) fn check_distinct(&self, earlier: &[Self], fields: &FieldReader<'_, '_>) {
        if earlier.iter().any(|other| other.name == self.name && other.from == self.from) {
            let what = format!("another tax named `{}` begins on the same day", self.name);
            fields.wrong("name", &what, "give each its own `name` or `from`");
        }
    }
}

fn check(row: &Tax, fields: &FieldReader<'_, '_>) {
    if row.category == TaxCategory::Standard && !fields.has("percent") {
        fields.wrong("percent", "the tax has no rate", "write `percent = \"19\"`, or another `category`");
    }
    if row.category != TaxCategory::Standard && row.percent.is_some_and(|percent| !percent.is_zero()) {
        fields.wrong("percent", &format!("the category `{}` charges no tax", row.category), "remove `percent`");
    }
    if matches!(row.category, TaxCategory::Exempt | TaxCategory::OutsideScope) && !fields.has("reason") {
        fields.wrong("category", "an invoice must state why it charges no tax", "write the provision in `reason`");
    }
    if row.from.zip(row.through).is_some_and(|(from, through)| through < from) {
        fields.wrong("through", "the tax ends before it begins", "correct `from` or `through`");
    }
}

pub(super) fn percent(value: &SpannedTomlValue<'_>) -> ValueResult<Decimal> {
    let percent = price(value)?.normalize();
    if percent > Decimal::ONE_HUNDRED {
        return problem(value, "the tax is above 100 %", "write a percentage, such as \"19\"");
    }
    Ok(percent)
}

fn date(value: &SpannedTomlValue<'_>) -> ValueResult<Wall> {
    let midnight = moment(value).ok().filter(|at| crate::time::date(&show_date(at)) == Some(*at));
    midnight.map_or_else(|| problem(value, "the value is not a date", "write a day, such as \"2027-01-31\""), Ok)
}

fn show_date(at: &Wall) -> String {
    crate::time::show(*at).split('T').next().unwrap_or_default().to_owned()
}
