//! Payments, each posted once per reference.

use crate::credit::Money;
use rust_decimal::Decimal;
use schema::{Currency, Name};
use serde::{Deserialize, Serialize};

/// The maximum length of a reference, in characters.
const MAX_PAYMENT_REFERENCE_CHARS: usize = 128;
/// The maximum length of a correction's reason, in characters.
const MAX_CORRECTION_REASON_CHARS: usize = 1024;

/// Currencies whose minor unit is not a hundredth (ISO 4217), with their decimal places.
const CURRENCY_DECIMALS: [(&str, u32); 24] = [
    ("BHD", 3),
    ("BIF", 0),
    ("CLF", 4),
    ("CLP", 0),
    ("DJF", 0),
    ("GNF", 0),
    ("IQD", 3),
    ("ISK", 0),
    ("JOD", 3),
    ("JPY", 0),
    ("KMF", 0),
    ("KRW", 0),
    ("KWD", 3),
    ("LYD", 3),
    ("OMR", 3),
    ("PYG", 0),
    ("RWF", 0),
    ("TND", 3),
    ("UGX", 0),
    ("VND", 0),
    ("VUV", 0),
    ("XAF", 0),
    ("XOF", 0),
    ("XPF", 0),
];

/// A payment, or a correction.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Payment {
    /// The account.
    pub account: Name,
    /// Identifies the payment within its account.
    pub reference: String,
    /// The amount, in the account's currency. Negative only in a correction.
    pub amount: Money,
    /// When the payment was posted, in milliseconds since 1970.
    pub at: u64,
    /// The operator who posted the payment, as stated by the client.
    #[serde(default)]
    pub who: String,
    /// The name of the API token that authorised the payment; empty if there was none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// Why the balance was corrected; empty for a payment.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub correction: String,
    /// A random ID from the requester, to recognise its own payment after a lost response.
    #[serde(default)]
    pub request: u64,
}

/// Why a payment is rejected.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PaymentError {
    /// The text is not an amount.
    #[error("`{0}` is not a valid amount; write it with a decimal point and without spaces, such as 250.00")]
    Amount(String),
    /// The amount is zero.
    #[error("the amount is zero; enter the amount paid")]
    Nothing,
    /// More decimal places than the currency has.
    #[error(
        "{amount} has {places} decimals, but {currency} has {allowed}; remove the point if it separates thousands, otherwise round the amount"
    )]
    DecimalPlaces {
        /// The amount as it was written.
        amount: Decimal,
        /// The number of decimal places in the amount.
        places: u32,
        /// The account's currency.
        currency: String,
        /// The currency's decimal places.
        allowed: u32,
    },
    /// Beyond the ledger's precision or range.
    #[error("{0} is too precise or too large for the ledger, which has at most six decimals")]
    Precision(Decimal),
    /// A negative payment.
    #[error("the negative amount {0} reduces the balance; if that is intended, give a reason: `--correction \"…\"`")]
    Negative(Decimal),
    /// The reference is missing, too long or unprintable.
    #[error(
        "a payment reference must have 1 to {MAX_PAYMENT_REFERENCE_CHARS} characters and no control characters; use the bank's reference"
    )]
    Reference,
    /// The correction's reason is too long or unprintable.
    #[error(
        "the reason for a correction must have at most {MAX_CORRECTION_REASON_CHARS} characters and no control characters"
    )]
    Reason,
}

/// The decimal places of a currency's minor unit.
#[must_use]
pub fn places(currency: Currency) -> u32 {
    CURRENCY_DECIMALS.iter().find(|(name, _)| *name == currency.as_str()).map_or(2, |(_, places)| *places)
}

/// Formats an amount with the currency's decimal places, or more if it has more.
#[must_use]
pub fn shown(money: Money, currency: Option<Currency>) -> String {
    let (mut amount, places) = (money.to_decimal().normalize(), currency.map_or(2, places));
    if amount.scale() < places {
        amount.rescale(places);
    }
    amount.to_string()
}

/// Parses the amount of a payment, which must be positive and in whole minor units. A correction may be negative, may
/// have the precision of call charges, and needs no currency.
///
/// # Errors
/// The error describes the problem and the expected format.
pub fn amount(text: &str, currency: Option<Currency>, is_correction: bool) -> Result<Money, PaymentError> {
    let is_plain = |text: &str| text.bytes().all(|sign| sign.is_ascii_digit() || matches!(sign, b'.' | b'-' | b'+'));
    let read = Some(text).filter(|text| is_plain(text)).and_then(|text| Decimal::from_str_exact(text).ok());
    let amount = read.ok_or_else(|| PaymentError::Amount(text.to_owned()))?;
    // Count the decimals as written, because 1.000 may be meant as a thousand.
    let (places, allowed) = (amount.scale(), currency.map_or(0, places));
    match Money::from_decimal(amount) {
        _ if amount.is_zero() => Err(PaymentError::Nothing),
        _ if amount.is_sign_negative() && !is_correction => Err(PaymentError::Negative(amount)),
        _ if places > allowed && !is_correction => {
            let currency = currency.map_or_else(String::new, |currency| currency.to_string());
            Err(PaymentError::DecimalPlaces { amount, places, currency, allowed })
        }
        Some(money) => Ok(money),
        None => Err(PaymentError::Precision(amount)),
    }
}

impl Payment {
    /// The start of the reference of the correction that stands for the call charges in a restored backup.
    pub const RESTORE_REFERENCE_PREFIX: &str = "backup of cluster ";

    /// Checks that the reference and reason are printable and not too long.
    ///
    /// # Errors
    /// The error names the invalid field.
    pub fn check(&self) -> Result<(), PaymentError> {
        let is_readable = |text: &str, most: usize| text.chars().count() <= most && !text.chars().any(char::is_control);
        if self.reference.trim().is_empty() || !is_readable(&self.reference, MAX_PAYMENT_REFERENCE_CHARS) {
            return Err(PaymentError::Reference);
        }
        if is_readable(&self.correction, MAX_CORRECTION_REASON_CHARS) { Ok(()) } else { Err(PaymentError::Reason) }
    }

    /// Whether both payments have the same account and reference.
    #[must_use]
    pub fn is_of(&self, other: &Self) -> bool {
        self.account == other.account && self.reference == other.reference
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, currency: &str, is_correction: bool) -> Result<Money, String> {
        amount(text, currency.parse().ok(), is_correction).map_err(|error| error.to_string())
    }

    #[test]
    fn payment_must_be_in_whole_minor_units() {
        assert_eq!(read("250", "EUR", false), Ok(Money(250_000_000)));
        assert_eq!(read("250.10", "EUR", false), Ok(Money(250_100_000)));
        assert_eq!(read("1.005", "KWD", false), Ok(Money(1_005_000)));
        for thousands in ["1.005", "1.000"] {
            let refused = read(thousands, "EUR", false).expect_err(thousands);
            assert!(refused.contains("has 3 decimals, but EUR has 2"), "{refused}");
        }
        assert!(read("10.5", "JPY", false).expect_err("no coin").contains("JPY has 0"));
    }

    #[test]
    fn only_a_correction_may_be_negative_or_have_call_precision() {
        assert!(read("-5", "EUR", false).expect_err("a payment").contains("--correction"));
        assert_eq!(read("-5.000001", "EUR", true), Ok(Money(-5_000_001)));
        assert!(read("0.0000001", "EUR", true).expect_err("too fine").contains("six decimals"));
    }

    #[test]
    fn an_amount_is_shown_with_the_decimals_of_its_currency_and_loses_none() {
        let text = |millionths, currency: &str| shown(Money(millionths), currency.parse().ok());
        assert_eq!((text(250_000_000, "EUR"), text(13_195_001, "EUR")), ("250.00".into(), "13.195001".into()));
        assert_eq!((text(-500_000, "EUR"), text(5_000_000, "JPY")), ("-0.50".into(), "5".into()));
    }

    #[test]
    fn invalid_amounts_are_reported() {
        for text in ["", "x", "1,50", "1 000", "1_000", "1e3", "--5"] {
            assert!(read(text, "EUR", true).expect_err(text).contains("is not a valid amount"), "{text}");
        }
        assert!(read("0.00", "EUR", true).expect_err("nothing").contains("is zero"));
    }

    #[test]
    fn blank_multiline_or_overlong_reference_is_rejected() {
        let payment = |reference: &str| Payment {
            account: "acme".into(),
            reference: reference.to_owned(),
            amount: Money(1),
            at: 0,
            who: String::new(),
            token: String::new(),
            correction: String::new(),
            request: 0,
        };
        assert_eq!(payment("SEPA 2026-12/7").check(), Ok(()));
        for bad in ["", "  ", "a\nb", &"x".repeat(MAX_PAYMENT_REFERENCE_CHARS + 1)] {
            assert_eq!(payment(bad).check(), Err(PaymentError::Reference), "{bad:?}");
        }
    }
}
