//! Destination groups: the built-in ones, and the zones of the tables.

use schema::country::{Country, premium_range};
use schema::{Account, FraudLimit, Prefix, Tables};

/// The premium prefix that `number` begins with.
pub(crate) fn premium_prefix(tables: &Tables, number: Prefix) -> Option<Prefix> {
    premium_range(number).or_else(|| zone_prefix(tables, FraudLimit::GROUP_PREMIUM, number))
}

pub(crate) fn zone_prefix(tables: &Tables, zone: &str, number: Prefix) -> Option<Prefix> {
    tables.zones().get(zone)?.prefixes.iter().copied().find(|prefix| prefix.begins(number))
}

/// Whether `number` is outside the account's country. Every number is, if the account has no country.
pub(crate) fn is_international(account: &Account, number: Prefix) -> bool {
    let Some(home) = account.country() else { return true };
    !(home.has_number(number) || (is_us_or_canada(home) && Country::of(number).is_some_and(is_us_or_canada)))
}

/// Whether a country is the USA, one of its territories or Canada, which call each other at domestic rates.
fn is_us_or_canada(country: Country) -> bool {
    ["US", "CA", "AS", "GU", "MP", "PR", "VI"].contains(&country.as_str())
}

/// Whether a North American number belongs to one of the Caribbean countries, which are priced as international.
#[must_use]
pub fn is_caribbean(number: Prefix) -> bool {
    Country::of(number).is_some_and(|country| country.code() == "1" && !is_us_or_canada(country))
}

/// Whether `number` is in a destination group, for calls of `account`.
pub(crate) fn is_in_group(tables: &Tables, account: &Account, group: &str, number: Prefix) -> bool {
    match group {
        FraudLimit::GROUP_ALL => true,
        FraudLimit::GROUP_INTERNATIONAL => is_international(account, number),
        FraudLimit::GROUP_PREMIUM => premium_prefix(tables, number).is_some(),
        zone => zone_prefix(tables, zone, number).is_some(),
    }
}
