//! The CDR column `other_charges`: a JSON array of the charges beyond those in the sell and buy columns.

use call_record::CdrRow;
use rating::{Charge, ChargeRole};
use serde::{Deserialize, Serialize};

/// The name of the column.
pub(crate) const OTHER_CHARGES_COLUMN: &str = "other_charges";

/// One element of the JSON array in the CDR column `other_charges`. Amounts are strings, so that no reader rounds them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OtherCharge {
    pub(crate) role: String,
    pub(crate) account: String,
    pub(crate) number: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) deck: String,
    pub(crate) prefix: String,
    pub(crate) destination: String,
    pub(crate) rate: String,
    pub(crate) billed_seconds: u64,
    pub(crate) amount: String,
    pub(crate) currency: String,
    #[serde(default)]
    pub(crate) increments: String,
    #[serde(default)]
    pub(crate) connect_fee: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) terms: Option<cdr::ChargeTerms>,
}

/// Formats a CDR row's `other_charges` column; empty if the row has no such charges.
pub(crate) fn format_column(row: &CdrRow) -> String {
    let Some(rating) = row.deal.as_deref().filter(|rating| !rating.other_charges.is_empty()) else {
        return String::new();
    };
    let rated = |Charge { role, account, number, deck, tariff }: &Charge| {
        let billed = tariff.charge(row.duration_ms);
        OtherCharge {
            role: role.name().to_owned(),
            account: account.to_string(),
            number: number.to_string(),
            deck: deck.to_string(),
            prefix: tariff.prefix.to_string(),
            destination: tariff.destination.as_str().to_owned(),
            rate: tariff.rate.to_string(),
            billed_seconds: billed.seconds,
            amount: billed.amount.to_string(),
            currency: tariff.currency.to_string(),
            increments: format!("{}/{}", tariff.initial, tariff.next),
            connect_fee: tariff.connect_fee.to_string(),
            terms: crate::charge_terms::terms_of_row(row, tariff),
        }
    };
    // Strings and integers always serialise.
    serde_json::to_string(&rating.other_charges.iter().map(rated).collect::<Vec<_>>()).unwrap_or_default()
}

/// Parses a value of the CDR column `other_charges`, and returns the charges that `account` pays.
pub(crate) fn paid_by(value: &str, account: &str) -> Vec<OtherCharge> {
    if value.is_empty() {
        return Vec::new();
    }
    let mut charges: Vec<OtherCharge> = serde_json::from_str(value).unwrap_or_default();
    charges.retain(|charge| charge.account == account && ChargeRole::named(&charge.role).is_some_and(ChargeRole::pays));
    charges
}
