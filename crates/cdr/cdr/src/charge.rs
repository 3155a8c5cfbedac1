//! The charges of a CDR. Statements, invoices, reports, reconciliation and re-rating all read them as [`Charge`].

use crate::amount::Amount;
use crate::column::Column;
use crate::row::Cdr;
use rating::ChargeRole;
use rust_decimal::Decimal;
use schema::{Currency, Jurisdiction};
use serde::{Deserialize, Serialize};

/// One party's charge for a CDR row. Text that an older release did not record is empty.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Charge {
    /// Why the account pays or is paid.
    pub role: ChargeRole,
    /// The account; empty for a vendor's trunk without one.
    pub account: String,
    /// The number that the account called, forwarded to, was called on or delivered.
    pub number: String,
    /// The rate deck.
    pub deck: String,
    /// The prefix of the rate.
    pub prefix: String,
    /// The destination name from this party's rate deck.
    pub destination: String,
    /// The price per minute, in `currency`.
    pub rate: Decimal,
    /// The price per call, in `currency`.
    pub connect_fee: Decimal,
    /// The initial and the next billing increment, in seconds.
    pub increments: Option<(u32, u32)>,
    /// The duration after rounding to the billing increments.
    pub billed_seconds: u64,
    /// The amount, in `currency`.
    pub amount: Amount,
    /// The ISO 4217 code of the deck's currency.
    pub currency: String,
    /// Whether the charge is in the sell or buy columns, and not in `other_charges`.
    pub is_main: bool,
    /// `None` before data format 10.
    pub terms: Option<ChargeTerms>,
}

/// The facts of a charge that have no column. A plain call has only defaults, which are not stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChargeTerms {
    /// What was posted, if the account's currency is not the deck's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub posted: Option<CurrencyConversion>,
    /// The bundle that covers the number, whether or not it had minutes left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bundle: Option<String>,
    /// The jurisdiction of a call to a North American number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jurisdiction: Option<Jurisdiction>,
    /// The price per minute of the initial increment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_rate: Option<Decimal>,
    /// The rate's surcharge for a short call, whether or not this call was one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short_call_fee: Option<Decimal>,
    /// The milliseconds of the same charge that earlier rows of the call have billed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_ms: Option<u32>,
    /// In a correction that shortens a call, the milliseconds after `earlier_ms` that are refunded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refunded_ms: Option<u64>,
    /// The digits that were looked up, unless they are those of `called_e164`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rated_number: Option<String>,
    /// Whether those digits are a short code.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub short_code: bool,
    /// The digits of the caller ID by which the call was classified, unless they are those of `caller_in`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rated_caller: Option<String>,
    /// The time for which the rate was looked up, in milliseconds since 1970, unless it is `started`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rated_at_ms: Option<u64>,
}

/// A charge in its account's currency.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CurrencyConversion {
    /// The amount that the ledger has posted.
    pub amount: Decimal,
    /// The account's currency.
    pub currency: Currency,
    /// The exchange rate from the deck's currency.
    pub exchange_rate: Decimal,
}

impl Charge {
    /// Whether the account pays the amount. Otherwise it is owed to the account.
    #[must_use]
    pub const fn pays(&self) -> bool {
        self.role.pays()
    }

    fn conversion(&self) -> Option<&CurrencyConversion> {
        self.terms.as_ref()?.posted.as_ref()
    }

    /// The amount that was posted to the account, and its currency. Without `terms`, it is that of the deck.
    #[must_use]
    pub fn posted(&self) -> (Amount, &str) {
        self.conversion()
            .map_or((self.amount, self.currency.as_str()), |it| (Amount::of(it.amount), it.currency.as_str()))
    }

    /// The exchange rate from `amount` to [`Self::posted`], if their currencies differ.
    #[must_use]
    pub fn exchange_rate(&self) -> Option<Decimal> {
        self.conversion().map(|it| it.exchange_rate)
    }

    /// See [`ChargeTerms::bundle`].
    #[must_use]
    pub fn bundle(&self) -> Option<&str> {
        self.terms.as_ref()?.bundle.as_deref()
    }

    /// See [`ChargeTerms::jurisdiction`].
    #[must_use]
    pub fn jurisdiction(&self) -> Option<Jurisdiction> {
        self.terms.as_ref()?.jurisdiction
    }

    /// Whether an earlier row of the call has the start of this charge, as after a menu or a transfer.
    #[must_use]
    pub fn is_continued(&self) -> bool {
        self.terms.as_ref().is_some_and(|terms| terms.earlier_ms.is_some())
    }
}

/// An element of `other_charges`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OtherCharge {
    role: String,
    account: String,
    number: String,
    deck: String,
    prefix: String,
    destination: String,
    rate: String,
    connect_fee: String,
    increments: String,
    billed_seconds: u64,
    amount: String,
    currency: String,
    terms: Option<ChargeTerms>,
}

impl OtherCharge {
    fn charge(self) -> Option<Charge> {
        let Self { account, number, deck, prefix, destination, billed_seconds, currency, terms, .. } = self;
        Some(Charge {
            role: ChargeRole::named(&self.role)?,
            account,
            number,
            deck,
            prefix,
            destination,
            rate: self.rate.parse().unwrap_or_default(),
            connect_fee: self.connect_fee.parse().unwrap_or_default(),
            increments: increments(&self.increments),
            billed_seconds,
            amount: Amount::parse(&self.amount)?,
            currency,
            is_main: false,
            terms,
        })
    }
}

fn increments(text: &str) -> Option<(u32, u32)> {
    let (initial, next) = text.split_once('/')?;
    initial.parse().ok().zip(next.parse().ok())
}

impl Cdr {
    /// The charge in the sell columns.
    #[must_use]
    pub fn sell_charge(&self) -> Option<Charge> {
        match self.get(Column::PayerRole) {
            "forwarder" => self.main_charge(ChargeRole::Forwarder, self.customer(), Column::CalledE164),
            _ => self.main_charge(ChargeRole::Caller, self.customer(), Column::CalledIn),
        }
    }

    /// The charge in the buy columns.
    #[must_use]
    pub fn buy_charge(&self) -> Option<Charge> {
        self.main_charge(ChargeRole::Vendor, self.get(Column::EgressAccount), Column::CalledOut)
    }

    fn main_charge(&self, role: ChargeRole, account: &str, number: Column) -> Option<Charge> {
        use Column as C;
        let side = |sell, buy| self.get(if role.pays() { sell } else { buy });
        let (amount, deck) = (Amount::parse(side(C::SellAmount, C::BuyAmount))?, side(C::SellDeck, C::BuyDeck));
        Some(Charge {
            role,
            account: account.to_owned(),
            number: self.get(number).to_owned(),
            deck: deck.to_owned(),
            prefix: side(C::SellPrefix, C::BuyPrefix).to_owned(),
            destination: side(C::SellDestination, C::BuyDestination).to_owned(),
            rate: side(C::SellRate, C::BuyRate).parse().unwrap_or_default(),
            connect_fee: side(C::SellConnectFee, C::BuyConnectFee).parse().unwrap_or_default(),
            increments: increments(side(C::SellIncrements, C::BuyIncrements)),
            billed_seconds: side(C::BilledSeconds, C::BuyBilledSeconds).parse().unwrap_or(0),
            amount,
            currency: self.first_of(if role.pays() { C::Currency } else { C::BuyCurrency }, C::Currency).to_owned(),
            is_main: true,
            terms: match side(C::SellTerms, C::BuyTerms) {
                "" => (!deck.is_empty()).then(ChargeTerms::default),
                json => serde_json::from_str(json).ok(),
            },
        })
    }

    /// The charges in the column `other_charges`.
    #[must_use]
    pub fn other_charges(&self) -> Vec<Charge> {
        let text = self.get(Column::OtherCharges);
        if text.is_empty() {
            return Vec::new();
        }
        serde_json::from_str::<Vec<OtherCharge>>(text)
            .unwrap_or_default()
            .into_iter()
            .filter_map(OtherCharge::charge)
            .collect()
    }

    /// All charges of the row.
    pub fn charges(&self) -> impl Iterator<Item = Charge> {
        self.sell_charge().into_iter().chain(self.buy_charge()).chain(self.other_charges())
    }

    /// Whether [`Self::customer`] talked to an outside number without a price. Emergency calls, and answers that the
    /// call has not used, may be free on purpose.
    #[must_use]
    pub fn is_unpriced(&self) -> bool {
        self.is_answered()
            && self.get(Column::SellAmount).is_empty()
            && matches!(self.get(Column::Direction), "outbound" | "forwarded")
            && !matches!(self.get(Column::Emergency), "call" | "test")
            && !matches!(self.get(Column::Reason), "answered too late" | "answer not used")
    }

    /// Whether a vendor has carried a conversation for which it has no rate, so that its cost is unknown.
    #[must_use]
    pub fn is_uncosted(&self) -> bool {
        self.is_answered()
            && self.get(Column::BuyAmount).is_empty()
            && !self.get(Column::EgressTrunk).is_empty()
            && matches!(self.get(Column::Direction), "outbound" | "forwarded")
            && !matches!(self.get(Column::Emergency), "call" | "test")
    }

    /// The subscribers' numbers that the charges name besides those in [`crate::NUMBER_COLUMNS`].
    #[must_use]
    pub fn charged_numbers(&self) -> Vec<String> {
        let sold = self.get(Column::SellTerms).contains("rated_caller").then(|| self.sell_charge()).flatten();
        let bought = self.get(Column::BuyTerms).contains("rated_caller").then(|| self.buy_charge()).flatten();
        let numbers = |charge: Charge| [Some(charge.number), charge.terms.and_then(|terms| terms.rated_caller)];
        sold.into_iter()
            .chain(bought)
            .chain(self.other_charges())
            .flat_map(numbers)
            .flatten()
            .filter(|it| !it.is_empty())
            .collect()
    }
}
