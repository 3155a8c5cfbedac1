//! Deriving, exporting and comparing rate decks, and rate notices.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How to derive a sell deck from vendors' decks.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeriveDeck {
    /// The vendors' decks. Among equally cheap ones, the first counts as the cheapest.
    pub vendors: Vec<String>,
    /// Base each price on the nth cheapest vendor, or on the most expensive if fewer offer it; 1 by default.
    #[serde(default)]
    pub nth: Option<usize>,
    /// The markup on rates and connect fees, such as `20%`.
    #[serde(default)]
    pub markup: Option<String>,
    /// An amount per minute that is added after the markup, in the sell deck's currency.
    #[serde(default)]
    pub add: Option<String>,
    /// Prices are rounded up to this many decimals; 4 by default.
    #[serde(default)]
    pub decimals: Option<u32>,
    /// The billing increment of all rates, such as `60/60`; by default the chosen vendor's.
    #[serde(default)]
    pub increment: Option<String>,
    /// Increases and closures take effect at the first midnight UTC after this many days; 7 by default, 0 for at once.
    #[serde(default)]
    pub notice_days: Option<u32>,
    /// Only report what would change.
    #[serde(default)]
    pub dry_run: bool,
    /// Refuse unless the tables are at this revision.
    #[serde(default)]
    pub expect: Option<u64>,
    /// The author's name, for the history.
    #[serde(default)]
    pub who: String,
    /// A comment for the history.
    #[serde(default)]
    pub comment: String,
}

/// What deriving a deck did, or would do.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DerivedDeck {
    /// The resulting revision; the previous one if nothing changed or this was a dry run.
    pub revision: u64,
    /// Whether this was a dry run.
    pub dry_run: bool,
    /// Whether the derived rates differ from those that the deck had.
    pub changed: bool,
    /// The number of current and future rates in the derived deck.
    pub rates: u64,
    /// The end of the notice period.
    pub notice_ends: String,
    /// The number of prefixes that are not sold, because the vendors' offer ends within the notice period.
    #[serde(default)]
    pub omitted: u64,
    /// The first 20 of those prefixes.
    #[serde(default)]
    pub omitted_prefixes: Vec<String>,
    /// Calls that would have no price or lose money.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The deck's changes from now on, including those scheduled earlier. Lists the first 20 and counts all.
    pub notice: RateNotice,
}

/// The changes to a deck's prices since a date, as its customers see them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RateNotice {
    /// The deck.
    pub deck: String,
    /// The currency of all amounts.
    pub currency: String,
    /// The earliest effective date that is covered.
    pub since: String,
    /// The number of prefixes that are newly offered or newly listed.
    pub new: u64,
    /// The number of changes that make at least some calls more expensive.
    pub increased: u64,
    /// The number of changes that make no call more expensive.
    pub decreased: u64,
    /// The number of prefixes that are no longer offered.
    pub closed: u64,
    /// The number of prefixes that are replaced by a shorter one with the same price.
    pub removed: u64,
    /// The changes, by prefix and date.
    pub changes: Vec<RateChange>,
}

/// One line of a rate notice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RateChange {
    /// The destination prefix.
    pub prefix: String,
    /// The destination's name; empty if it has none.
    pub destination: String,
    /// The calls to which the line applies.
    #[serde(flatten)]
    pub qualifiers: RateQualifiers,
    /// `new`, `increase`, `decrease`, `closed` or `removed`.
    #[schemars(extend("enum" = ["new", "increase", "decrease", "closed", "removed"]))]
    pub change: String,
    /// When the change takes effect.
    pub effective: String,
    /// The price until then; absent if the prefix was not offered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<RateTerms>,
    /// The price from then on; absent if the prefix is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub price: Option<RateTerms>,
    /// Whether the prefix stays in the price list. If not, the rates of shorter prefixes apply to its numbers.
    pub listed: bool,
    /// The shorter prefix whose rates apply from then on, if this one is no longer listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged_into: Option<String>,
}

impl RateChange {
    /// A remark for a prefix that leaves the price list.
    #[must_use]
    pub fn remark(&self) -> Option<String> {
        let merged = self.merged_into.as_ref().map(|prefix| format!("now part of {prefix}"));
        (!self.listed).then(|| merged.unwrap_or_else(|| "no longer listed".to_owned()))
    }
}

/// The calls to which a rate is limited.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RateQualifiers {
    /// The caller's origin zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// The leading digits of the zone's callers, separated by commas. They replace `origin` if the zone is named after
    /// another deck or a trunk, and therefore probably after a vendor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_prefixes: Option<String>,
    /// The US jurisdiction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jurisdiction: Option<String>,
    /// The name of the time band; absent if it is named after another deck or a trunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub band: Option<String>,
    /// The band's hours and time zone, such as `Mon-Fri 08:00-18:00 Europe/Berlin`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub band_hours: Option<String>,
}

/// The price of a rate.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RateTerms {
    /// The price per minute.
    pub rate: String,
    /// The price per minute of the initial increment, if it differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_rate: Option<String>,
    /// Charged once per call.
    pub connect_fee: String,
    /// The initial and subsequent billing increments in seconds, such as `60/1`.
    pub increment: String,
    /// Calls of at most this many seconds are free.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_seconds: Option<u16>,
    /// Calls of at most this many seconds also cost `short_call_fee`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_call_seconds: Option<u16>,
    /// The surcharge for a short call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_call_fee: Option<String>,
}

impl RateTerms {
    /// The terms for short calls in words, such as `free up to 2 s, +0.01 up to 6 s`; `None` if there are none.
    #[must_use]
    pub fn short_calls(&self) -> Option<String> {
        let grace = self.grace_seconds.map(|seconds| format!("free up to {seconds} s"));
        let fee = self.short_call_fee.as_ref().zip(self.short_call_seconds);
        let fee = fee.map(|(fee, seconds)| format!("+{fee} up to {seconds} s"));
        grace.into_iter().chain(fee).reduce(|grace, fee| format!("{grace}, {fee}"))
    }
}

/// The rates of a deck, including those that it inherits from its base deck.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExportedDeck {
    /// The deck.
    pub deck: String,
    /// The currency of all amounts.
    pub currency: String,
    /// The rates, by prefix.
    pub rates: Vec<ExportedRate>,
}

/// One rate of an exported deck.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ExportedRate {
    /// The destination prefix.
    pub prefix: String,
    /// The destination's name; empty if it has none.
    pub destination: String,
    /// The calls to which the rate applies.
    #[serde(flatten)]
    pub qualifiers: RateQualifiers,
    /// Whether the amounts are added to the destination's rate instead of replacing it.
    pub surcharge: bool,
    /// The price.
    #[serde(flatten)]
    pub price: RateTerms,
    /// The start of validity, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The end of validity (exclusive), if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Whether the prefix is blocked.
    pub closed: bool,
}

/// Vendors' prices by destination.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DeckComparison {
    /// The currency to which all amounts are converted.
    pub currency: String,
    /// The time at which these prices apply.
    pub at: String,
    /// One row per destination and deck, ordered by the destination's first prefix, with its cheapest deck first.
    pub rows: Vec<ComparedDeck>,
    /// Whether there are more destinations than the limit.
    pub more: bool,
}

/// The prices of one deck for one destination.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ComparedDeck {
    /// The destination's name; empty for a prefix without one.
    pub destination: String,
    /// The destination's first prefix.
    pub prefix: String,
    /// The number of prefixes that all the decks together have for the destination.
    pub prefixes: u64,
    /// The vendor's deck.
    pub deck: String,
    /// For how many of the prefixes the deck has a price.
    pub offered: u64,
    /// For how many of the prefixes no other deck is cheaper for a three-minute call.
    pub cheapest: u64,
    /// Its lowest rate per minute; absent if it offers none of the prefixes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_rate: Option<String>,
    /// Its highest rate per minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<String>,
    /// Its highest cost for a three-minute call, including increments and connect fee.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_cost: Option<String>,
}

/// The format of an export, a rate notice or a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "without descriptions, the schema is a plain list of strings")]
pub enum SheetFormat {
    #[default]
    Json,
    Csv,
    Xlsx,
}

/// Which rates to export.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, JsonSchema)]
pub struct ExportQuery {
    /// Only the rates in effect at this date or time. By default, all current and future rates.
    pub at: Option<String>,
    /// The format of the response; `json` by default.
    pub format: Option<SheetFormat>,
}

/// Which changes to list in a rate notice.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, JsonSchema)]
pub struct NoticeQuery {
    /// List the changes that take effect at or after this date or time; by default the start of today in UTC.
    pub since: Option<String>,
    /// The format of the response; `json` by default.
    pub format: Option<SheetFormat>,
}

/// Which decks to compare, and for which calls.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize, JsonSchema)]
pub struct CompareQuery {
    /// The decks, separated by commas; by default the buy decks of all trunks.
    pub decks: Option<String>,
    /// Only numbers that start with this prefix.
    pub prefix: Option<String>,
    /// List each prefix separately instead of grouping them by destination name.
    #[serde(default)]
    pub by_prefix: bool,
    /// The currency of the result; by default that of the first deck.
    pub currency: Option<String>,
    /// Compare the rates in effect at this date or time; by default now.
    pub at: Option<String>,
    /// The leading digits of the caller's number, for rates by origin; by default a caller in no zone.
    pub caller: Option<String>,
    /// The jurisdiction of North American calls: `interstate` (the default), `intrastate` or `indeterminate`.
    pub jurisdiction: Option<String>,
    /// The most destinations to return; by default all.
    pub limit: Option<usize>,
    /// The format of the response; `json` by default.
    pub format: Option<SheetFormat>,
}
