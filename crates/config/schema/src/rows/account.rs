//! `[[account]]`: a customer, a vendor or both, to which calls are charged.

use super::{Bundle, Destination, Fee, Name, Numbering, words};
use crate::digits::serde_by_text;
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;

words! {
    /// How an account pays.
    Billing {
        /// By invoice, in arrears.
        Postpaid = "postpaid",
        /// From a balance, in advance.
        Prepaid = "prepaid",
    }
}

words! {
    /// How a node that cannot reach the ledger treats calls that need more credit than it has been allocated.
    WithoutLedger {
        /// Reject new calls, and end established ones when their reservation runs out.
        Refuse = "refuse",
        /// Let calls continue, and post their charges later.
        Allow = "allow",
    }
}

/// A three-letter ISO 4217 currency code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Currency([u8; 3]);

/// The text is not a currency code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a currency is three capital letters, for example EUR")]
pub struct BadCurrency;

impl Currency {
    /// The three letters.
    #[must_use]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl FromStr for Currency {
    type Err = BadCurrency;

    fn from_str(text: &str) -> Result<Self, BadCurrency> {
        let letters: [u8; 3] = text.as_bytes().try_into().map_err(|_| BadCurrency)?;
        if letters.iter().all(u8::is_ascii_uppercase) { Ok(Self(letters)) } else { Err(BadCurrency) }
    }
}

impl fmt::Display for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Currency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

serde_by_text!(Currency, "a currency of three letters");

/// A customer, a vendor or both.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Account {
    /// The name, unique among accounts.
    pub name: Name,
    /// The provider's own identifier for this row.
    #[serde(default)]
    pub external_id: Option<Name>,
    /// The lowercase SIP domain of its users named `NAME@DOMAIN`.
    #[serde(default)]
    pub domain: Option<Name>,
    /// The digest realm of `domain`; `None` is the domain itself.
    #[serde(default)]
    pub realm: Option<Name>,
    /// The currency of the balance and limits.
    pub currency: Currency,
    /// Whether the account is prepaid or postpaid.
    pub billing: Billing,
    /// The opening balance of a prepaid account.
    pub balance: Option<Decimal>,
    /// Maximum spend per day.
    pub daily_spend_limit: Option<Decimal>,
    /// The rate deck used to bill calls from the account's trunks.
    pub sell_deck: Option<Name>,
    /// The monthly fees.
    #[serde(default)]
    pub fees: Vec<Fee>,
    /// The bundles of minutes. A call uses the first one that covers its destination.
    #[serde(default)]
    pub bundles: Vec<Bundle>,
    /// The rate deck by which the account pays for calls to its DIDs.
    #[serde(default)]
    pub inbound_deck: Option<Name>,
    /// How much we may owe the account as a vendor before routes skip its trunks; `None` is unlimited.
    #[serde(default)]
    pub vendor_credit_limit: Option<Decimal>,
    /// The routing plan for the account's SIP users and for calls forwarded by its DIDs.
    pub plan: Option<Name>,
    /// Cluster-wide limit on concurrent calls across all its trunks and SIP users; 0 is unlimited.
    #[serde(default)]
    pub channels: u32,
    /// CPS limit across all its trunks and SIP users; 0 is unlimited.
    #[serde(default)]
    pub cps: u32,
    /// Default number format for the account's trunks and SIP users.
    #[serde(default)]
    pub numbering: Option<Box<Numbering>>,
    /// Fraud limits and actions; `None` only alerts.
    #[serde(default)]
    pub fraud: Option<Box<super::Fraud>>,
    /// The details and terms for invoices.
    #[serde(default)]
    pub invoice: Option<Box<super::Invoicing>>,
    /// How far a postpaid balance may go below zero; `None` is unlimited.
    #[serde(default)]
    pub credit_limit: Option<Decimal>,
    /// The IANA time zone for day and month boundaries; `None` is UTC.
    #[serde(default)]
    pub timezone: Option<Name>,
    /// The operator is notified when the balance falls below this.
    #[serde(default)]
    pub warn_below: Option<Decimal>,
    /// The URL to which the low-balance notification (see `warn_below`) is POSTed.
    #[serde(default)]
    pub warn_url: Option<Name>,
    /// How a node that cannot reach the ledger treats the account's calls.
    #[serde(default)]
    pub without_ledger: WithoutLedger,
    /// The announcements that the account's parties hear or play.
    #[serde(default)]
    pub announcements: Option<Box<super::Announcements>>,
    /// Whether all calls from and to the account are rejected, except emergency calls.
    #[serde(default)]
    pub suspended: bool,
    /// Where calls to all the account's DIDs go, in place of their own destinations.
    #[serde(default)]
    pub divert: Option<Destination>,
}

impl Account {
    /// The digest realm of the users in its SIP domain.
    #[must_use]
    pub fn digest_realm(&self) -> &str {
        self.realm.as_deref().or(self.domain.as_deref()).unwrap_or(crate::REALM)
    }

    /// Whether the account's spending is capped: it is prepaid, or has a credit limit or a daily limit.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.billing == Billing::Prepaid || self.credit_limit.is_some() || self.daily_spend_limit.is_some()
    }
}
