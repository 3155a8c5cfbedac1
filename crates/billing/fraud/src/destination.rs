//! Destination groups: the built-in ones, and the zones of the tables.

use schema::{Account, FraudLimit, Prefix, Tables};
use std::sync::LazyLock;

/// Revenue-sharing ranges: satellite and international networks, then national premium-rate and personal numbers.
const PREMIUM: &str = "870 878 881 882 883 979 \
    1900 31900 31906 31909 3290 3389 34803 34806 34807 34905 35315 39892 39895 39899 41900 41901 41906 \
    43900 43930 43939 4470 4487 449 46900 46939 46944 4870 49137 49900 6119";

static PREMIUM_PREFIXES: LazyLock<Vec<Prefix>> =
    LazyLock::new(|| PREMIUM.split_whitespace().map(Prefix::leading).collect());

/// The premium prefix that `number` begins with.
pub(crate) fn premium_prefix(tables: &Tables, number: Prefix) -> Option<Prefix> {
    let built_in = PREMIUM_PREFIXES.iter().copied().find(|prefix| prefix.begins(number));
    built_in.or_else(|| zone_prefix(tables, FraudLimit::PREMIUM, number))
}

fn zone_prefix(tables: &Tables, zone: &str, number: Prefix) -> Option<Prefix> {
    tables.zones().get(zone)?.prefixes.iter().copied().find(|prefix| prefix.begins(number))
}

/// Whether `number` is outside the account's country. Every number is, if the account has no country.
pub(crate) fn is_international(account: &Account, number: Prefix) -> bool {
    let Some(country) = account.numbering.as_deref().and_then(|numbering| numbering.country) else { return true };
    let code = country.code();
    !Prefix::leading(code).begins(number) || (code == "1" && is_caribbean(number))
}

/// Whether a North American number belongs to one of the Caribbean countries, which are priced as international.
#[must_use]
pub fn is_caribbean(number: Prefix) -> bool {
    const AREAS: [&str; 21] = [
        "1242", "1246", "1264", "1268", "1284", "1345", "1441", "1473", "1649", "1658", "1664", "1721", "1758", "1767",
        "1784", "1809", "1829", "1849", "1868", "1869", "1876",
    ];
    AREAS.iter().any(|area| Prefix::leading(area).begins(number))
}

/// Whether `number` is in a destination group, for calls of `account`.
pub(crate) fn is_in_group(tables: &Tables, account: &Account, group: &str, number: Prefix) -> bool {
    match group {
        FraudLimit::ALL => true,
        FraudLimit::INTERNATIONAL => is_international(account, number),
        FraudLimit::PREMIUM => premium_prefix(tables, number).is_some(),
        zone => zone_prefix(tables, zone, number).is_some(),
    }
}
