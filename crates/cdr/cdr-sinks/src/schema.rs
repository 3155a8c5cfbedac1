//! What the PostgreSQL and ClickHouse tables hold besides the CDR columns: search keys and totals.
//!
//! Both are stored in customers' databases, so their definitions must not change.

use cdr::{Amount, Cdr, Column, Dimension, Filter, GroupKey, Measures};
use primitives::clock::Wall;

/// The span of one row of `cdr_totals` in milliseconds. Every time zone's hours begin on a quarter of an hour.
pub(crate) const QUARTER_HOUR_MS: u64 = 15 * 60 * 1_000;
/// How many final digits of a number make its search key: the fewest by which a search matches a longer number.
const NUMBER_SEARCH_KEY_DIGITS: usize = 6;
const _: () = assert!(NUMBER_SEARCH_KEY_DIGITS <= cdr::MIN_NUMBER_SUFFIX_DIGITS);

/// The key columns of `cdr_totals`.
pub(crate) const TOTALS_KEY_COLUMNS: [(Dimension, &str); 6] = [
    (Dimension::Payer, "payer"),
    (Dimension::IngressTrunk, "ingress_trunk"),
    (Dimension::Vendor, "vendor"),
    (Dimension::EgressTrunk, "egress_trunk"),
    (Dimension::Destination, "destination"),
    (Dimension::Currency, "currency"),
];

macro_rules! measures {
    ($($count:ident)*; $($amount:ident)*) => {
        /// The sum columns of `cdr_totals`.
        pub(crate) const TOTALS_SUM_COLUMNS: &[&str] = &[$(stringify!($count),)* $(concat!(stringify!($amount), "_micros"),)*];

        /// The values for [`TOTALS_SUM_COLUMNS`].
        pub(crate) fn measure_values(Measures { $($count,)* $($amount,)* uncosted: _ }: Measures) -> Vec<i64> {
            vec![$($count.cast_signed(),)* $($amount.0,)*]
        }

        /// Parses the values of [`TOTALS_SUM_COLUMNS`].
        pub(crate) fn parse_measures(values: &[String]) -> Option<Measures> {
            let mut values = values.iter();
            Some(Measures {
                $($count: values.next()?.parse().ok()?,)*
                $($amount: Amount(values.next()?.parse().ok()?),)*
                // A further column would stop a sink whose role may not alter its tables.
                uncosted: 0,
            })
        }
    };
}

measures! {
    attempts calls answered answered_calls effective_attempts effective_calls duration_ms pdd_ms pdd_count
    mos_hundredths mos_count charges billed_seconds trunk_failures attempt_pdd_ms sell_named;
    revenue cost owed
}

/// Parses the values of [`TOTALS_KEY_COLUMNS`].
pub(crate) fn parse_key(values: &[String]) -> Option<GroupKey> {
    let [payer, ingress_trunk, vendor, egress_trunk, destination, currency] = values.first_chunk::<6>()?.clone();
    Some(GroupKey { payer, ingress_trunk, vendor, egress_trunk, destination, currency })
}

/// The start of the quarter of an hour that contains `time`, in Unix milliseconds.
pub(crate) const fn quarter(time: Wall) -> u64 {
    time.0 - time.0 % QUARTER_HOUR_MS
}

/// The column `search_keys`: hashes of the values by which the row can be found. One index then serves every filter.
pub(crate) fn search_keys(row: &Cdr) -> Vec<i32> {
    use Column as C;
    let names =
        [C::Payer, C::IngressAccount, C::EgressAccount, C::IngressTrunk, C::EgressTrunk, C::Destination, C::DidAccount];
    let users = [C::IngressUser, C::EgressUser];
    let charges = row.other_charges();
    let charged = charges.iter().flat_map(|charge| [charge.account.as_str(), charge.destination.as_str()]);
    let texts = cdr::CALL_ID_COLUMNS.into_iter().chain(names).chain(users).map(|column| row.get(column)).chain(charged);
    let mut keys: Vec<i32> =
        texts.map(hash).chain(cdr::NUMBER_COLUMNS.map(|column| number_key(row.get(column)))).collect();
    keys.extend(row.charged_numbers().iter().map(|number| number_key(number)));
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// The search keys that every row has if it matches `filter`. Other rows may have them too.
pub(crate) fn wanted_keys(filter: &Filter) -> Vec<i32> {
    let Filter { payer, vendor, account, trunk, ingress_trunk, egress_trunk, destination, call_id, number, .. } =
        filter;
    let texts = [payer, vendor, account, trunk, ingress_trunk, egress_trunk, destination, call_id, &filter.user];
    texts.into_iter().flatten().map(|text| hash(text)).chain(number.as_deref().map(number_key)).collect()
}

fn number_key(number: &str) -> i32 {
    let digits = cdr::digits(number);
    hash(&digits[digits.len().saturating_sub(NUMBER_SEARCH_KEY_DIGITS)..])
}

/// 31 bits of the CRC-32, so that SQL reads it as a 32-bit integer.
fn hash(text: &str) -> i32 {
    (crc32fast::hash(text.as_bytes()) >> 1).cast_signed()
}

/// Joins values with commas.
pub(crate) fn list(values: impl IntoIterator<Item = impl ToString>) -> String {
    values.into_iter().map(|value| value.to_string()).collect::<Vec<_>>().join(", ")
}
