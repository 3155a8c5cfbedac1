//! Which rows and columns a reseller manages. A column that is not listed here is the provider's.

use crate::column::CustomerRight;
use crate::row::{Kind, Row};
use crate::rows::Account;
use crate::tables::Tables;
use std::sync::Arc;

/// The terms that a reseller sets in its products, or directly for a customer.
const TERMS_COLUMNS: [&str; 22] = [
    "billing",
    "credit_limit",
    "daily_spend_limit",
    "sell_deck",
    "inbound_deck",
    "fee",
    "bundle",
    "defer_fees",
    "billing_period",
    "channels",
    "cps",
    "inbound_channels",
    "outbound_channels",
    "line_channels",
    "number_channels",
    "burst_channels",
    "burst_price",
    "count_internal_calls",
    "countries",
    "max_rate",
    "self_service",
    "currency",
];
const ACCOUNT_COLUMNS: [&str; 6] = ["product", "balance", "suspended", "timezone", "numbering.country", "invoice"];
const TRUNK_COLUMNS: [&str; 11] = [
    "disabled",
    "channels",
    "cps",
    "max_call_seconds",
    "codecs",
    "srtp",
    "ingress.registers",
    "ingress.default_caller",
    "ingress.allow",
    "ingress.deny",
    "egress.gateways",
];
const USER_COLUMNS: [&str; 4] = ["channels", "line_channels", "max_rate", "srtp"];
const NUMBER_COLUMNS: [&str; 3] = ["account", "status", "channels"];
/// The portal's address and the sender of mail need the provider's DNS, certificate and mail server.
const BRAND_COLUMNS: [&str; 4] = ["title", "logo", "support", "top_up_url"];
/// The columns of a deck or rate that name, or hide, something of the provider.
const PROVIDER_RATE_COLUMNS: [&str; 6] = ["account", "external_id", "base", "import", "origin", "band"];
/// Within the listed tables, these would make a customer a seller or a reseller.
const PROVIDER_NESTED_COLUMNS: [&str; 3] = ["invoice.seller", "invoice.series", "self_service.customers"];
/// What a reseller sets in its own account, as the seller of its customers.
const SELLER_COLUMNS: [&str; 7] = [
    "invoice.series",
    "invoice.iban",
    "invoice.bic",
    "invoice.note",
    "invoice.customer_tax",
    "invoice.close_day",
    "invoice.require_details",
];

impl Kind {
    /// Whether a reseller may create and delete rows of this table.
    #[must_use]
    pub const fn is_created_by_resellers(self) -> bool {
        matches!(self, Self::Account | Self::Trunk | Self::User | Self::Deck | Self::Rate | Self::Product | Self::Brand)
    }
}

/// Whether a reseller may set the column at a dotted path, in a row that it manages.
#[allow(clippy::wildcard_enum_match_arm, reason = "a new table is the provider's")]
#[must_use]
pub fn may_reseller_set(kind: Kind, path: &str) -> bool {
    let is_listed = |columns: &[&str]| {
        let is_within = |column: &str| path.strip_prefix(column).is_some_and(|rest| rest.starts_with('.'));
        columns.iter().any(|column| *column == path || is_within(column))
    };
    if is_listed(&PROVIDER_NESTED_COLUMNS) {
        return false;
    }
    let is_customer_column = CustomerRight::of_column(kind, path).next().is_some();
    match kind {
        Kind::Account => is_customer_column || is_listed(&TERMS_COLUMNS) || is_listed(&ACCOUNT_COLUMNS),
        Kind::Product => is_listed(&TERMS_COLUMNS) || path == "description",
        Kind::Trunk => is_customer_column || is_listed(&TRUNK_COLUMNS),
        Kind::User => is_customer_column || is_listed(&USER_COLUMNS),
        Kind::Number => is_customer_column || is_listed(&NUMBER_COLUMNS),
        Kind::Brand => is_listed(&BRAND_COLUMNS),
        Kind::Deck | Kind::Rate => !is_listed(&PROVIDER_RATE_COLUMNS),
        _ => false,
    }
}

/// Whether a reseller may set the column at a dotted path in its own account.
#[must_use]
pub fn is_seller_column(path: &str) -> bool {
    SELLER_COLUMNS.contains(&path)
}

impl Tables {
    /// The reseller that manages a row: a customer with its trunks, SIP users and DIDs, a DID of its own stock, or one of
    /// its decks, rates, products and brands.
    #[must_use]
    #[allow(clippy::wildcard_enum_match_arm, reason = "a new table is the provider's")]
    pub fn find_manager(&self, row: &Row) -> Option<&Arc<Account>> {
        let reseller = match row {
            Row::Account(_) | Row::Trunk(_) | Row::User(_) => self.parent_of(row.account()?)?,
            Row::Number(did) => self.parent_of(did.account.as_ref()?).or(did.account.as_ref())?,
            Row::Deck(_) | Row::Product(_) | Row::Brand(_) => row.account()?,
            Row::Rate(rate) => self.decks().get(&rate.deck)?.head.account.as_ref()?,
            _ => return None,
        };
        self.accounts().get(reseller).filter(|account| account.may_resell())
    }
}
