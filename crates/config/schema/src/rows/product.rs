//! `[[product]]`: what the provider sells.

use super::account::CURRENCY_SYNTAX;
use super::fee::{bundle_list, fee_list};
use super::{Billing, BillingPeriod, Bundle, ChannelLimits, Currency, Fee, Name, SelfService};
use crate::column::fields::FieldReader;
use crate::column::syntax::{
    AMOUNT_SYNTAX, BOOLEAN_SYNTAX, COUNT_SYNTAX, COUNTRY_SYNTAX, CPS_SYNTAX, NAME_SYNTAX, PER_MINUTE_PRICE_SYNTAX,
    TEXT_SYNTAX, keyword, name_of,
};
use crate::column::table::{flattened, nested, table};
use crate::country::Country;
use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};

table! {
    /// [What you sell](../billing/products.md): fees, bundles, prices, limits and the customer's rights. An account that
    /// names the product gets these keys, unless it sets them itself. They mean the same as in an [account](#account).
    #[section(heading = "`[[product]]`", since = 26)]
    #[check(check)]
    #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
    pub struct Product {
        /// Unique product name. Customers see it.
        name: Name = NAME_SYNTAX.required(),
        /// What the product is, in words.
        description: Option<Name> = TEXT_SYNTAX.optional(),
        /// The currency of its amounts. Only accounts in this currency can have the product.
        currency: Option<Currency> = CURRENCY_SYNTAX.optional().unset("that of each account"),
        /// Billing mode. A prepaid account can call only once it has a balance.
        billing: Billing = keyword().or(Billing::Postpaid),
        /// How far a postpaid balance may go below zero.
        credit_limit: Option<Decimal> = AMOUNT_SYNTAX.optional(),
        /// The rate deck for outbound calls.
        sell_deck: Option<Name> = name_of("deck").optional(),
        /// Routing plan for SIP users and forwarded calls.
        plan: Option<Name> = name_of("plan").optional().provider_only(),
        /// Maximum concurrent calls of an account. 0 means unlimited.
        channels: u32 = COUNT_SYNTAX.or(0),
        /// Recurring fees. An account's own fee of the same name replaces one.
        fees: Vec<Fee> = fee_list(),
        /// Included minutes per month. An account's own bundle of the same name replaces one.
        bundles: Vec<Bundle> = bundle_list(),
        /// The other channel limits.
        limits: ChannelLimits = flattened(),
        /// Maximum calls per second (CPS) of an account. 0 means unlimited.
        cps: u32 = CPS_SYNTAX.or(0),
        /// Keeps [fees that are not yet due](../billing/fees.md#fees-and-credit) out of `credit_limit`.
        defer_fees: bool = BOOLEAN_SYNTAX.or(true),
        /// Maximum spend per calendar day.
        daily_spend_limit: Option<Decimal> = AMOUNT_SYNTAX.optional(),
        /// The rate deck for calls to an account's DIDs.
        inbound_deck: Option<Name> = name_of("deck").optional(),
        /// The countries that an account may call besides its own.
        countries: Vec<Country> = COUNTRY_SYNTAX.called("countries").set().unset("all"),
        /// Calls with a higher rate are rejected.
        max_rate: Option<Decimal> = PER_MINUTE_PRICE_SYNTAX.optional(),
        /// The price of a text to a carrier, per SMS segment.
        message_price: Option<Decimal> = AMOUNT_SYNTAX.optional(),
        /// The period that is invoiced automatically.
        billing_period: Option<BillingPeriod> = keyword().optional(),
        /// What the customer may do itself.
        self_service: Option<SelfService> = nested().if_any_set(),
        /// The [reseller](../billing/resellers.md) that owns the product. Only its customers can have it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<Name> = name_of("account").optional().since(29),
    }
}

fn check(row: &Product, fields: &FieldReader<'_, '_>) {
    if row.credit_limit.is_some() && row.billing != Billing::Postpaid {
        fields.wrong("credit_limit", "`credit_limit` is for postpaid accounts", "remove it, or change `billing`");
    }
}

impl Product {
    /// The product without trailing zeros in its amounts.
    pub(crate) fn normalised(&self) -> Self {
        Self {
            credit_limit: self.credit_limit.map(|amount| amount.normalize()),
            daily_spend_limit: self.daily_spend_limit.map(|amount| amount.normalize()),
            max_rate: self.max_rate.map(|rate| rate.normalize()),
            message_price: self.message_price.map(|price| price.normalize()),
            fees: self.fees.iter().map(Fee::normalised).collect(),
            limits: self.limits.normalised(),
            ..self.clone()
        }
    }
}
