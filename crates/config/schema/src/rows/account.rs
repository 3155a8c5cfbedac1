//! `[[account]]`: a customer, a vendor or both, to which calls are charged.

use super::fee::{bundle_list, fee_list};
use super::field_writers::maintained_list;
use super::mailer::MAIL_ADDRESS_SYNTAX;
use super::number::DESTINATION_SYNTAX;
use super::self_service::SelfService;
use super::user::realm;
use super::{Announcements, Bundle, Destination, Fee, Fraud, Invoicing, Location, Name, Numbering, is_domain, words};
use super::{ChannelLimits, ProductInheritance};
use crate::column::CustomerRight;
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    AMOUNT_SYNTAX, BOOLEAN_SYNTAX, COUNT_SYNTAX, COUNTRY_SYNTAX, CPS_SYNTAX, NAME_SYNTAX, PER_MINUTE_PRICE_SYNTAX,
    PREFIX_LIST_SYNTAX, SIGNED_AMOUNT_SYNTAX, TEXT_SYNTAX, URL_SYNTAX, ValueSyntax, keyword, name_of, range,
};
use crate::column::table::{flattened, nested, table};
use crate::column::value::{SpannedTomlValue, ValueResult, parsed, problem, text};
use crate::country::Country;
use crate::digits::{Prefix, serde_by_text};
use crate::hours::is_zone;
use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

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

words! {
    /// How often an account is invoiced.
    BillingPeriod {
        /// From Monday to Sunday.
        Weekly = "weekly",
        /// From the 1st to the 15th, and from the 16th to the end of the month.
        TwiceMonthly = "twice_monthly",
        /// By calendar month.
        Monthly = "monthly",
    }
}

/// A three-letter ISO 4217 currency code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Currency([u8; 3]);

/// The text is not a currency code.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a currency is three capital letters, for example EUR")]
pub struct ParseCurrencyError;

impl Currency {
    /// The three letters.
    #[must_use]
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
}

impl FromStr for Currency {
    type Err = ParseCurrencyError;

    fn from_str(text: &str) -> Result<Self, ParseCurrencyError> {
        let letters: [u8; 3] = text.as_bytes().try_into().map_err(|_| ParseCurrencyError)?;
        if letters.iter().all(u8::is_ascii_uppercase) { Ok(Self(letters)) } else { Err(ParseCurrencyError) }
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

words! {
    /// What kind of partner an account is.
    AccountKind {
        /// A company with its own phones or PBX.
        Business = "business",
        /// A wholesale customer or vendor.
        Carrier = "carrier",
    }
}

table! {
    /// An account represents a customer, a vendor, or a company that is both.
    #[section(heading = "`[[account]]`", order = &[
        "name", "external_id", "currency", "billing", "suspended", "divert", "balance", "credit_limit",
        "daily_spend_limit", "sell_deck", "inbound_deck", "vendor_credit_limit", "plan", "channels", "fee", "bundle",
        "cps", "domain", "realm", "numbering", "invoice", "announcements",
    ], export_order = &[
        "name", "external_id", "product", "unset", "currency", "billing", "suspended", "divert", "domain", "realm", "balance",
        "credit_limit", "daily_spend_limit", "sell_deck", "inbound_deck", "vendor_credit_limit", "plan", "channels",
        "cps",
    ])]
    #[check(check)]
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Account {
        /// Unique account name.
        name: Name = NAME_SYNTAX.required(),
        /// Your own identifier for this row, such as its key in your billing system. It need not be unique. The API can
        /// filter by it.
        #[serde(default)]
        external_id: Option<Name> = TEXT_SYNTAX.optional().since(9).provider_only(),
        /// The account's own [SIP domain](#sip-domains), such as `"acme.sip.example"`. Unique across accounts.
        #[serde(default)]
        domain: Option<Name> = ValueSyntax::text("host name", domain).format("hostname").optional().since(9),
        /// Digest realm of `domain`. Defaults to the domain itself.
        #[serde(default)]
        realm: Option<Name> = TEXT_SYNTAX.read_by(realm).optional(),
        /// Currency of the balance and spending limits. Changing it does not convert them; `tandem apply` warns about
        /// an existing balance.
        currency: Currency = CURRENCY_SYNTAX.required(),
        /// Billing mode. Calls of a prepaid account end when its [balance](../billing/accounts.md#credit-control) runs
        /// out.
        billing: Billing = keyword().or(Billing::Postpaid).always_exported(),
        /// The opening balance, negative for a debt. It is posted once, so a later value has no effect.
        /// Use [payments](../billing/accounts.md#payments) to change the balance.
        balance: Option<Decimal> = SIGNED_AMOUNT_SYNTAX.optional(),
        /// Maximum spend per calendar day in the account's `timezone`.
        daily_spend_limit: Option<Decimal> = AMOUNT_SYNTAX.optional(),
        /// The rate deck used to bill this account's calls; see [Rating](#rating).
        sell_deck: Option<Name> = name_of("deck").optional(),
        /// Recurring fees, at most 32.
        #[serde(default)]
        fees: Vec<Fee> = fee_list().since(10),
        /// Included minutes per month, at most 32 bundles.
        #[serde(default)]
        bundles: Vec<Bundle> = bundle_list().since(10),
        /// The rate deck by which the account pays for [calls to its DIDs](#inbound-and-toll-free-calls).
        #[serde(default)]
        inbound_deck: Option<Name> = name_of("deck").optional().since(10),
        /// How much you may owe the account as a [vendor](../billing/accounts.md#vendor-balances) before routes skip
        /// its trunks. Set `"0"` for a prepaid carrier.
        #[serde(default)]
        vendor_credit_limit: Option<Decimal> = AMOUNT_SYNTAX.optional().since(10).provider_only(),
        /// Routing plan for the account's SIP users and for calls forwarded by its DIDs.
        plan: Option<Name> = name_of("plan").optional().provider_only(),
        /// Maximum concurrent calls across all the account's trunks and users, cluster-wide. A call that the account
        /// has forwarded or transferred counts until it ends. A call counts once, however many legs it has. 0 means
        /// unlimited. `tandem trunks` shows the usage as `account:NAME`.
        #[serde(default)]
        channels: u32 = COUNT_SYNTAX.or(0).since(4).customer_may_change(CustomerRight::Channels),
        /// Maximum calls per second (CPS) across all the account's trunks and users. 0 means unlimited.
        #[serde(default)]
        cps: u32 = CPS_SYNTAX.or(0).since(4),
        /// Default dial plan and number formats for the account's trunks and users.
        #[serde(default)]
        numbering: Option<Box<Numbering>> = nested().if_any_set().since(4),
        /// Fraud limits, and the actions that an incident takes. Without it, incidents only alert.
        #[serde(default)]
        fraud: Option<Box<Fraud>> = nested().if_any_set().since(10).provider_only(),
        /// Legal details, tax and terms for invoices.
        #[serde(default)]
        invoice: Option<Box<Invoicing>> = nested().optional().since(10),
        /// How far a postpaid balance may go below zero before the account's calls are ended.
        #[serde(default)]
        credit_limit: Option<Decimal> = AMOUNT_SYNTAX.optional().since(5),
        /// Time zone that defines the account's days and months, such as `"Europe/Berlin"`. UTC if unset.
        #[serde(default)]
        timezone: Option<Name> = ValueSyntax::text("IANA name", timezone).optional().since(5),
        /// Low-balance threshold. When the balance minus the cost so far of active calls falls below it, Tandem sends
        /// the [event](../integrate/events.md) `balance.low` and calls `warn_url`, if set.
        #[serde(default)]
        warn_below: Option<Decimal> = SIGNED_AMOUNT_SYNTAX.optional().since(6).customer_may_change(CustomerRight::Notifications),
        /// URL of the [low-balance webhook](../billing/accounts.md#low-balance-webhook).
        #[serde(default)]
        warn_url: Option<Name> = URL_SYNTAX.optional().provider_only(),
        /// What a node does when it has lost quorum and used up its share of the account's credit. `refuse` rejects new
        /// calls and ends active ones; `allow` lets them continue and charges them later.
        #[serde(default)]
        without_ledger: WithoutLedger = keyword().or(WithoutLedger::Refuse).since(6),
        /// What Tandem plays to the account's parties, such as music on hold.
        #[serde(default)]
        announcements: Option<Box<Announcements>> = nested().if_any_set().since(10),
        /// [Rejects all calls](../operate/interventions.md#suspend-an-account) from and to the account, except
        /// emergency calls.
        #[serde(default)]
        suspended: bool = BOOLEAN_SYNTAX.or(false).since(11),
        /// [Sends calls to all the account's DIDs](../operate/interventions.md#divert-a-customer) to this destination.
        #[serde(default)]
        divert: Option<Destination> = DESTINATION_SYNTAX
            .called("destination, like `to` of a DID")
            .optional()
            .since(11)
            .customer_may_change(CustomerRight::Diversion),
        /// The address and callback number for emergency calls that get none from a SIP user, DID or trunk.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        location: Option<Arc<Location>> =
            nested().optional().since(14).customer_may_change(CustomerRight::EmergencyAddress),
        /// Up to 8 addresses that receive the account's invoices, rate notices and low-balance warnings by
        /// [mail](../billing/mail.md).
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        email: Vec<Name> = MAIL_ADDRESS_SYNTAX
            .called("mail addresses")
            .set()
            .at_most(8, "use a mailing list")
            .since(15)
            .customer_may_change(CustomerRight::Notifications),
        /// Source addresses that the customer adds to its trunks work only after your
        /// [approval](../console/customer-addresses.md).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        approve_addresses: bool = BOOLEAN_SYNTAX.or(false).since(17),
        /// The [API and portal requests](tokens.md#shares-of-an-account) per second that each node accepts from the
        /// account.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        api_rate: Option<u32> = range(1..=100_000).optional().unset("50").since(17),
        /// The [countries](../billing/fraud.md#allowed-countries-and-maximum-rate) that the account may call besides
        /// its own.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        countries: Vec<Country> = COUNTRY_SYNTAX.called("countries").set().unset("all").since(19),
        /// The customer's own choice of countries. A call must be allowed by `countries` too.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        customer_countries: Vec<Country> =
            COUNTRY_SYNTAX.called("countries").set().unset("all").since(19).customer_may_change(CustomerRight::Countries),
        /// Calls with a higher rate, in the account's currency, are rejected.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max_rate: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX.optional().since(19),
        /// What the customer may do itself.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        self_service: Option<SelfService> = nested().if_any_set().since(19),
        /// The price of a [text to a carrier](../partners/messages.md#texts-to-carriers), per SMS segment. Without it,
        /// the account can send none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message_price: Option<Decimal> = AMOUNT_SYNTAX.optional().since(20),
        /// The most SMS segments that the account may send to carriers per day, cluster-wide.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        daily_messages: Option<u32> = COUNT_SYNTAX.optional().unset("200").since(20),
        /// `carrier` chooses the [defaults for a wholesale partner](../routing/wholesale.md#carrier-accounts). Unset
        /// means `business`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<AccountKind> = keyword().optional().since(21).provider_only(),
        /// Further SIP headers that pass in the account's calls with a `carrier`, such as `["X-Campaign"]`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pass_headers: Vec<Name> = NAME_SYNTAX.set().at_most(32, "pass fewer headers").since(21).provider_only(),
        /// The opening balance as a vendor: negative if you owe it. It is posted once.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        vendor_balance: Option<Decimal> = SIGNED_AMOUNT_SYNTAX.optional().since(21).provider_only(),
        /// The period that is [closed automatically](../billing/invoices.md#close-periods-automatically), with an
        /// invoice and a vendor statement.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        billing_period: Option<BillingPeriod> = keyword().optional().since(21),
        /// The account's product. Its keys are already merged into the other fields.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        product: Option<Box<ProductInheritance>> =
            flattened().convert(ProductInheritance::with_written_keys, Clone::clone).boxed().optional(),
        /// The other channel limits.
        #[serde(default, skip_serializing_if = "ChannelLimits::is_default")]
        limits: ChannelLimits = flattened(),
        /// Keeps [fees that are not yet due](../billing/fees.md#fees-and-credit) out of `credit_limit`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        defer_fees: bool = BOOLEAN_SYNTAX.or(false).since(26),
        /// Calls to the account's DIDs from these international numbers or prefixes are rejected with 403. At most
        /// 1,000.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        blocked_callers: Vec<Prefix> = PREFIX_LIST_SYNTAX
            .set()
            .at_most(1_000, "use shorter prefixes")
            .unset("none")
            .since(26)
            .customer_may_change(CustomerRight::BlockedCallers),
        /// Who has set its keys, other than a file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        writers: Option<Box<super::FieldWriters>> = super::field_writers::field_writers(),
        /// The rows that the customer has deleted, which files do not create again. Tandem maintains it.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        deleted_by_customer: Vec<Name> = maintained_list().label("rows"),
        /// The account's [reseller](../billing/resellers.md), which bills it and pays you for its calls. It cannot
        /// change once the account has been charged or has paid.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent: Option<Name> = name_of("account").optional().since(29),
    }
}

impl Account {
    /// Whether fees that are not yet due leave its credit limit untouched.
    #[must_use]
    pub fn defers_fees(&self) -> bool {
        self.defer_fees && self.billing == Billing::Postpaid
    }

    /// The days from the date of an invoice to its due date.
    #[must_use]
    pub fn due_days(&self) -> u32 {
        self.invoice.as_ref().map_or(super::invoicing::DEFAULT_DUE_DAYS, |invoice| invoice.due_days)
    }

    /// Whether it is a wholesale partner.
    #[must_use]
    pub fn is_carrier(&self) -> bool {
        self.kind == Some(AccountKind::Carrier)
    }

    /// Whether it may manage customers of its own.
    #[must_use]
    pub fn may_resell(&self) -> bool {
        self.rights().grants(CustomerRight::Customers)
    }

    /// The factor for the thresholds of the fraud detectors. That of a carrier or reseller follows its channels, unless
    /// one is set.
    #[must_use]
    pub fn fraud_tolerance(&self) -> u32 {
        /// The channels of an office for which the thresholds are made, and of a carrier without a limit.
        const FRAUD_BASELINE_CHANNELS: u32 = 4;
        const ASSUMED_CHANNELS_IF_UNLIMITED: u32 = 120;
        match self.fraud.as_ref().map_or(1, |fraud| fraud.tolerance) {
            1 if self.is_carrier() || self.may_resell() => {
                if self.channels == 0 { ASSUMED_CHANNELS_IF_UNLIMITED } else { self.channels }
                    .div_ceil(FRAUD_BASELINE_CHANNELS)
            }
            written => written,
        }
    }

    /// The requests per second of an account without `api_rate`.
    pub const DEFAULT_API_RATE: u32 = 50;
    /// The SMS segments per day of an account without `daily_messages`.
    pub const DEFAULT_DAILY_MESSAGES: u32 = 200;

    /// The country of its `numbering`.
    #[must_use]
    pub fn country(&self) -> Option<Country> {
        self.numbering.as_ref()?.country
    }

    /// Whether it has allowed countries or a maximum rate.
    #[must_use]
    #[inline]
    pub const fn is_restricted(&self) -> bool {
        !self.countries.is_empty() || !self.customer_countries.is_empty() || self.max_rate.is_some()
    }

    /// The digest realm of the users in its SIP domain.
    #[must_use]
    pub fn digest_realm(&self) -> &str {
        self.realm.as_deref().or(self.domain.as_deref()).unwrap_or(crate::DEFAULT_REALM)
    }

    /// Whether the account's spending is capped: it is prepaid, or has a credit limit or a daily limit.
    #[must_use]
    #[inline]
    pub fn is_limited(&self) -> bool {
        self.billing == Billing::Prepaid || self.credit_limit.is_some() || self.daily_spend_limit.is_some()
    }
}

fn check(row: &Account, fields: &FieldReader<'_, '_>) {
    // Without `billing`, a balance that was meant as a limit would limit nothing.
    if row.balance.is_some_and(|balance| balance >= Decimal::ZERO) && !fields.has("billing") && !fields.has("product") {
        fields.wrong(
            "balance",
            "`balance` limits the calls of prepaid accounts only",
            "write `billing = \"prepaid\"` or `billing = \"postpaid\"`",
        );
    }
    if row.credit_limit.is_some() && row.billing != Billing::Postpaid {
        fields.wrong(
            "credit_limit",
            "`credit_limit` is for postpaid accounts",
            "write `billing = \"postpaid\"`, or remove `credit_limit`",
        );
    }
    if row.warn_url.is_some() && !fields.has("warn_below") {
        fields.wrong("warn_url", "`warn_url` needs a threshold", "write `warn_below = \"20.00\"` too");
    }
    if fields.has("realm") && !fields.has("domain") {
        fields.wrong("realm", "`realm` needs a SIP domain", "write `domain` too");
    }
}

pub(super) const CURRENCY_SYNTAX: ValueSyntax<Currency> = ValueSyntax::text("currency", currency).format("iso-4217");

/// A three-letter currency code, in any case.
fn currency(value: &SpannedTomlValue<'_>) -> ValueResult<Currency> {
    text(value)?.to_ascii_uppercase().parse().or_else(|_| parsed(value))
}

fn domain(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?.to_ascii_lowercase();
    if is_domain(&text) {
        return Ok(text.into());
    }
    let hint = "write a host name without a port, for example \"acme.sip.example\"";
    problem(value, format!("{text:?} is not a valid SIP domain"), hint)
}

fn timezone(value: &SpannedTomlValue<'_>) -> ValueResult<Name> {
    let text = text(value)?;
    if is_zone(text) {
        return Ok(text.into());
    }
    let hint = "write one of the IANA names, for example \"Europe/Berlin\"";
    problem(value, format!("{text:?} is not a known time zone"), hint)
}
