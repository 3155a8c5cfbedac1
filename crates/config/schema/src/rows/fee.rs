//! `[[account.fee]]` and `[[account.bundle]]`: the recurring fees and included minutes of an account or product.

use super::{Name, words};
use crate::column::field::FieldDeclaration;
use crate::column::fields::FieldReader;
use crate::column::syntax::{AMOUNT_SYNTAX, COUNT_SYNTAX, NAME_SYNTAX, PREFIX_LIST_SYNTAX, ValueSyntax, keyword};
use crate::column::table::{distinct_tables, flattened, table};
use crate::column::value::{SpannedTomlValue, ValueResult, price, problem, text, whole};
use crate::digits::Prefix;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// The most prefixes in one list. Each is compared with every CDR or DID of the account.
const MAX_FEE_OR_BUNDLE_PREFIXES: usize = 1_000;
/// The decimal places of the ledger.
const LEDGER_DECIMALS: u32 = 6;
/// The highest monthly price, which keeps the ledger's sums far from overflow.
const MAX_MONTHLY_FEE_AMOUNT: u32 = 1_000_000_000;

words! {
    /// What a fee is charged for.
    FeeUnit {
        /// Once for the account.
        Account = "account",
        /// For each of the account's DIDs.
        Number = "number",
        /// For each channel of the account's limit.
        Channel = "channel",
        /// For each of the account's SIP users.
        Line = "line",
        /// For each customer of a reseller.
        Customer = "customer",
    }
}

words! {
    /// How often a fee is charged.
    FeePeriod {
        /// At the start of each calendar month.
        Month = "month",
        /// On each anniversary of the account's first yearly fee.
        Year = "year",
    }
}

impl FeePeriod {
    /// Whether it is the default.
    #[must_use]
    pub const fn is_month(&self) -> bool {
        matches!(self, Self::Month)
    }
}

table! {
    /// A new price of a fee, [from a date](../billing/products.md#change-a-price).
    #[section(heading = "Price change")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct PriceChange {
        /// The first day of the price in each account's `timezone`, such as `"2027-03-01"`. A yearly fee gets the
        /// price at its next renewal.
        from: Name = ValueSyntax::text("date", date).format("date").required(),
        /// The price per unit and period.
        amount: Decimal = AMOUNT_SYNTAX.read_by(amount).required(),
    }
}

table! {
    /// A set of phone numbers, given by prefixes with exceptions.
    #[check(check_coverage)]
    #[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
    pub struct PrefixCoverage {
        /// With `per = "number"`, only DIDs with these prefixes count. An empty list counts all. At most 1,000.
        prefixes: Vec<Prefix> = PREFIX_LIST_SYNTAX.set().at_most(MAX_FEE_OR_BUNDLE_PREFIXES, "use shorter prefixes with exceptions"),
        /// DIDs that do not count. The longest matching prefix of `prefixes` and `except` decides. At most 1,000.
        except: Vec<Prefix> = PREFIX_LIST_SYNTAX.set().at_most(MAX_FEE_OR_BUNDLE_PREFIXES, "use shorter prefixes with exceptions"),
    }
}

impl PrefixCoverage {
    /// Whether the number is in the set. The longest matching prefix of either list decides.
    #[must_use]
    pub fn covers(&self, number: Prefix) -> bool {
        let longest = |list: &[Prefix]| list.iter().filter(|prefix| prefix.begins(number)).map(|p| p.len()).max();
        let included = if self.prefixes.is_empty() { Some(0) } else { longest(&self.prefixes) };
        included > longest(&self.except)
    }
}

table! {
    /// A recurring fee, [charged in advance and pro rata](../billing/fees.md#monthly-fees). Each fee is counted on its
    /// own, so a DID that two fees cover is charged by both.
    #[section(heading = "`[[account.fee]]`", order = &["name", "amount"])]
    #[check(check_fee)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Fee {
        /// The fee's name in the ledger. Unique within the account.
        name: Name = NAME_SYNTAX.required(),
        /// The unit. `number` counts the account's active DIDs. `channel` counts the account's `channels`
        /// or, if that is 0, the sum of its trunks' `channels`. `line` counts its SIP users. A reseller also
        /// [pays for the units of its customers](../billing/resellers.md#what-the-reseller-pays), whom `customer` counts.
        per: FeeUnit = keyword().or(FeeUnit::Account).always_exported().value_since("line", 26).value_since("customer", 29),
        /// Price per unit and period in the account's currency, with at most six decimals.
        amount: Decimal = AMOUNT_SYNTAX.read_by(amount).required(),
        /// The DIDs that count, for a fee per number.
        numbers: PrefixCoverage = flattened(),
        /// The period. A [yearly fee](../billing/fees.md#yearly-fees) is charged for twelve months at once.
        #[serde(default, skip_serializing_if = "FeePeriod::is_month")]
        every: FeePeriod = keyword().or(FeePeriod::Month).since(26),
        /// Up to 32 later prices.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        price_changes: Vec<PriceChange> = distinct_tables("price changes", PriceChange::check_date)
            .at_most(32, "write the current price as `amount`, and remove the past ones")
            .unset("none")
            .since(26),
    }
}

table! {
    /// Outbound minutes that are [credited back](../billing/fees.md#bundles-of-minutes) each calendar month. A call
    /// belongs to the first bundle that covers its destination, even if that bundle is used up. To charge for a bundle,
    /// add a fee.
    #[section(heading = "`[[account.bundle]]`")]
    #[check(check_bundle)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Bundle {
        /// The bundle's name in the ledger. Unique within the account.
        name: Name = NAME_SYNTAX.required(),
        /// Included minutes per month, counted in billed seconds.
        minutes: u32 = COUNT_SYNTAX.read_by(|value| whole(value, 1..=u32::MAX)).required(),
        /// The called numbers that the bundle covers.
        destinations: PrefixCoverage = flattened()
            .describe_as_required("prefixes")
            .describe("prefixes", r#"The destinations that the bundle covers. `[""]` covers all. At most 1,000"#)
            .describe(
                "except",
                "Destinations that it does not cover. The longest matching prefix of `prefixes` and `except` decides. \
                 At most 1,000",
            ),
    }
}

/// The `fee` key of an account or product.
pub(super) fn fee_list() -> FieldDeclaration<Vec<Fee>> {
    distinct_tables("fees", Fee::check_name).key("fee").at_most(32, "merge some of them").unset("none")
}

/// The `bundle` key of an account or product.
pub(super) fn bundle_list() -> FieldDeclaration<Vec<Bundle>> {
    distinct_tables("bundles", Bundle::check_name).key("bundle").at_most(32, "merge some of them").unset("none")
}

impl PriceChange {
    fn check_date(&self, earlier: &[Self], fields: &FieldReader<'_, '_>) {
        if earlier.iter().any(|other| other.from == self.from) {
            fields.wrong("from", &format!("the fee has another price from {}", self.from), "keep one of them");
        }
    }
}

impl Fee {
    /// The fee without trailing zeros in its amounts.
    pub(crate) fn normalised(&self) -> Self {
        let mut fee = self.clone();
        fee.amount = fee.amount.normalize();
        for change in &mut fee.price_changes {
            change.amount = change.amount.normalize();
        }
        fee
    }

    /// Whether a fee per number is charged for this DID of its account.
    #[must_use]
    pub fn counts(&self, did: &super::Number) -> bool {
        did.status.is_active() && self.numbers.covers(did.number.digits())
    }

    fn check_name(&self, earlier: &[Self], fields: &FieldReader<'_, '_>) {
        if earlier.iter().any(|other| other.name == self.name) {
            let what = format!("there is another fee named `{}`", self.name);
            fields.wrong("name", &what, "give each its own name");
        }
    }
}

impl Bundle {
    fn check_name(&self, earlier: &[Self], fields: &FieldReader<'_, '_>) {
        if earlier.iter().any(|other| other.name == self.name) {
            let what = format!("there is another bundle named `{}`", self.name);
            fields.wrong("name", &what, "give each its own name");
        }
    }
}

fn check_coverage(PrefixCoverage { prefixes, except }: &PrefixCoverage, fields: &FieldReader<'_, '_>) {
    if let Some(both) = except.iter().find(|prefix| prefixes.contains(prefix)) {
        fields.wrong("except", &format!("\"{both}\" is in both `prefixes` and `except`"), "remove one of them");
    }
}

fn check_fee(row: &Fee, fields: &FieldReader<'_, '_>) {
    if row.per != FeeUnit::Number && row.numbers != PrefixCoverage::default() {
        let key = if row.numbers.prefixes.is_empty() { "except" } else { "prefixes" };
        let hint = format!("write `per = \"number\"`, or remove `{key}`");
        fields.wrong(key, &format!("`{key}` is for fees per number"), &hint);
    }
}

fn check_bundle(_: &Bundle, fields: &FieldReader<'_, '_>) {
    // Without this, a forgotten key would give away calls to premium-rate and satellite numbers.
    if !fields.has("prefixes") || fields.is_empty_list("prefixes") {
        let hint = "write the destinations, for example `prefixes = [\"441\", \"442\"]`, or `[\"\"]` for all";
        fields.wrong("prefixes", "a bundle needs `prefixes`", hint);
    }
}

fn amount(value: &SpannedTomlValue<'_>) -> ValueResult<Decimal> {
    let amount = price(value)?;
    if amount.normalize().scale() <= LEDGER_DECIMALS && amount <= Decimal::from(MAX_MONTHLY_FEE_AMOUNT) {
        return Ok(amount);
    }
    let hint = format!("write at most {LEDGER_DECIMALS} decimals, and at most {MAX_MONTHLY_FEE_AMOUNT}");
    problem(value, format!("{amount} is too precise or too large for a fee"), hint)
}

/// A calendar date, as a string or a TOML date.
fn date(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let written = match value.get_ref().as_datetime() {
        Some(date) => date.to_string(),
        None => text(value)?.to_owned(),
    };
    if written.len() == "2027-03-01".len() && crate::time::date(&written).is_some() {
        return Ok(written.into());
    }
    problem(value, format!("{written:?} is not a date"), "write year, month and day without a time, as \"2027-03-01\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_prefix_decides_coverage() {
        let list = |texts: &[&str]| -> Vec<Prefix> { texts.iter().map(|text| Prefix::leading(text)).collect() };
        let uk = PrefixCoverage { prefixes: list(&["44", "4471"]), except: list(&["447"]) };
        let covered = ["4420", "4479", "44712", "33"].map(|number| uk.covers(Prefix::leading(number)));
        assert_eq!(covered, [true, false, true, false]);
        let others = PrefixCoverage { prefixes: Vec::new(), except: list(&["44800"]) };
        assert_eq!(["4420", "448001"].map(|number| others.covers(Prefix::leading(number))), [true, false]);
    }
}
