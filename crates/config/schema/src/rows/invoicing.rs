//! `[account.invoice]`: how an account appears on invoices, as the customer or as the seller.

use super::Name;
use super::tax::{DATE_SYNTAX, Tax, percent};
use crate::column::syntax::{
    AMOUNT_SYNTAX, BOOLEAN_SYNTAX, COUNT_SYNTAX, COUNTRY_SYNTAX, NAME_SYNTAX, TEXT_SYNTAX, ValueSyntax, range,
};
use crate::column::table::{distinct_tables, table};
use crate::column::value::{SpannedTomlValue, ValueResult, problem, text, whole};
use crate::country::Country;
use primitives::clock::Wall;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

/// The most taxes in one list.
const MAX_TAXES: usize = 200;

/// The payment term of an account that states none, in days.
pub(super) const DEFAULT_DUE_DAYS: u32 = 30;

table! {
    /// The account's details on [invoices](../billing/invoices.md), as the customer or as the seller.
    #[section(heading = "`[account.invoice]`")]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Invoicing {
        /// The legal name.
        name: Name = TEXT_SYNTAX.required(),
        /// The postal address, in up to 8 lines.
        address: Vec<Name> = TEXT_SYNTAX.list().at_most(8, "join some lines"),
        /// The VAT or tax number.
        tax_id: Option<Name> = TEXT_SYNTAX.optional(),
        /// Printed at the foot of each invoice to or from this account, such as bank details.
        note: Option<Name> = TEXT_SYNTAX.optional(),
        /// The account that issues this account's invoices. Without it, the account is not invoiced.
        seller: Option<Name> = NAME_SYNTAX.optional(),
        /// The tax that is added to this account's charges, in percent. To change it from a date, add a `tax`.
        tax_percent: Decimal = AMOUNT_SYNTAX.read_by(percent).or(Decimal::ZERO),
        /// The name of that tax.
        tax_name: Name = TEXT_SYNTAX.or("VAT".into()),
        /// Days from the date of an invoice to its due date, up to 365.
        due_days: u32 = COUNT_SYNTAX.read_by(|value| whole(value, 0..=365)).or(DEFAULT_DUE_DAYS),
        /// The start of the invoice numbers that this account issues as a seller. Each series counts from 1.
        series: Name = NAME_SYNTAX.or("INV".into()),
        /// The postcode, unless `address` has it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        postcode: Option<Name> = TEXT_SYNTAX.optional().since(15),
        /// The city, unless `address` has it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        city: Option<Name> = TEXT_SYNTAX.optional().since(15),
        /// The country of the address. A seller in the `US` splits calls by jurisdiction.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        country: Option<Country> = COUNTRY_SYNTAX.optional().since(15),
        /// The number in the company register.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        registration: Option<Name> = TEXT_SYNTAX.optional().since(15),
        /// The customer's own reference, such as a purchase order.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reference: Option<Name> = TEXT_SYNTAX.optional().since(15),
        /// The seller's bank account.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        iban: Option<Name> = ValueSyntax::text("IBAN", iban).optional().since(15),
        /// The code of the seller's bank.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bic: Option<Name> = NAME_SYNTAX.called("BIC").optional().since(15),
        /// The taxes on this account's charges, at most 200. They override `tax_percent` and the seller's `customer_tax`
        /// of the same name.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        taxes: Vec<Tax> = distinct_tables("taxes", Tax::check_distinct)
            .key("tax")
            .at_most(MAX_TAXES, "remove those that have ended")
            .unset("none")
            .since(15),
        /// The taxes of all this seller's customers, at most 200.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        customer_taxes: Vec<Tax> = distinct_tables("taxes", Tax::check_distinct)
            .key("customer_tax")
            .at_most(MAX_TAXES, "remove those that have ended")
            .unset("none")
            .since(15),
        /// The day on which the account's first invoice begins. Earlier charges count as invoiced elsewhere.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        first_day: Option<Wall> = DATE_SYNTAX.optional().since(15),
        /// The day of the month on which this seller's invoices for the previous month are
        /// [issued automatically](../billing/invoices.md#close-periods-automatically).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        close_day: Option<u32> = range(1..=28).optional().since(15),
        /// Whether this seller refuses to issue an invoice that lacks a legal detail. Otherwise it warns.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        require_details: bool = BOOLEAN_SYNTAX.or(false).since(15),
        /// Whether the calls of this prepaid customer may also spend the part of its balance that is otherwise
        /// [reserved for tax](../billing/taxes.md#prepaid-accounts).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        may_spend_tax: bool = BOOLEAN_SYNTAX.or(false).since(16),
        /// The [electronic address](../billing/invoice-formats.md#en-16931-xml), such as `9930:DE123456789`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<Name> = ValueSyntax::text("SCHEME:ID", endpoint).optional().since(21),
    }
}

/// An electronic address, after its code of the EAS list (EN 16931 BT-34 and BT-49).
fn endpoint(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    let is_valid = match text.split_once(':') {
        Some(("EM", address)) => super::mailer::is_mail_address(address),
        Some((scheme, id)) => {
            scheme.len() == 4
                && scheme.bytes().all(|byte| byte.is_ascii_digit())
                && (1..=130).contains(&id.trim().len())
        }
        None => false,
    };
    if is_valid {
        return Ok(text.into());
    }
    let hint = "write a Peppol ID such as \"9930:DE123456789\", or \"EM:\" and a mail address";
    problem(value, format!("{text:?} is not an electronic address"), hint)
}

/// An IBAN without spaces, verified by its check digits (ISO 13616).
fn iban(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let iban = text(value)?.replace(' ', "").to_ascii_uppercase();
    let append = |rest: u32, sign: char| sign.to_digit(36).map(|it| (rest * if it < 10 { 10 } else { 100 } + it) % 97);
    if (15..=34).contains(&iban.len())
        && iban.chars().skip(4).chain(iban.chars().take(4)).try_fold(0, append) == Some(1)
    {
        return Ok(iban.into());
    }
    problem(value, "the value is not a valid IBAN", "check it for typing errors; other bank details go in `note`")
}
