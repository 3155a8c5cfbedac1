//! Reads an account's monthly fees and bundles.

use super::fields::Fields;
use super::value::{Problem, Read, Value, name, prefix, price, set, whole, word};
use crate::rows::{Bundle, Coverage, Fee, FeeUnit, Name};
use rust_decimal::Decimal;

/// The most fees per account, and the most bundles.
const MAX_ITEMS: usize = 32;
/// The most prefixes in one list. Each is compared with every CDR or DID of the account.
const MAX_PREFIXES: usize = 1_000;
/// The decimal places of the ledger.
const PLACES: u32 = 6;
/// The highest monthly price, which keeps the ledger's sums far from overflow.
const MAX_AMOUNT: u32 = 1_000_000_000;

pub(super) fn fees(account: &mut Fields<'_, '_>) -> Vec<Fee> {
    named_list(account, "fee", fee, |fee| &fee.name)
}

pub(super) fn bundles(account: &mut Fields<'_, '_>) -> Vec<Bundle> {
    named_list(account, "bundle", bundle, |bundle| &bundle.name)
}

/// Reads a list of tables with unique names.
fn named_list<T>(
    account: &mut Fields<'_, '_>,
    key: &'static str,
    read: fn(&mut Fields<'_, '_>) -> Option<T>,
    name_of: fn(&T) -> &Name,
) -> Vec<T> {
    let entries = account.tables(key).unwrap_or_default();
    if entries.len() > MAX_ITEMS {
        let what = format!("`{key}` has {} entries, but the limit is {MAX_ITEMS}", entries.len());
        account.wrong(key, &what, "merge some of them");
        return Vec::new();
    }
    let mut items = Vec::<T>::new();
    for mut entry in entries {
        if let Some(item) = read(&mut entry) {
            if items.iter().any(|other| name_of(other) == name_of(&item)) {
                let what = format!("the account has another {key} named `{}`", name_of(&item));
                entry.wrong("name", &what, "give each its own name");
            }
            items.push(item);
        }
        // Discard the entry's line numbers, which would be mistaken for those of the account's keys.
        entry.finish();
    }
    items
}

fn fee(fields: &mut Fields<'_, '_>) -> Option<Fee> {
    let (name, amount) = (fields.need("name", name), fields.need("amount", amount));
    let per = fields.get("per", |value| word(value, FeeUnit::of_word, FeeUnit::WORDS)).unwrap_or_default();
    let numbers = coverage(fields);
    if per != FeeUnit::Number && numbers != Coverage::default() {
        let key = if numbers.prefixes.is_empty() { "except" } else { "prefixes" };
        let hint = format!("write `per = \"number\"`, or remove `{key}`");
        fields.wrong(key, &format!("`{key}` is for fees per number"), &hint);
    }
    Some(Fee { name: name?, per, amount: amount?, numbers })
}

fn bundle(fields: &mut Fields<'_, '_>) -> Option<Bundle> {
    let (name, minutes) = (fields.need("name", name), fields.need("minutes", |value| whole(value, 1..=u32::MAX)));
    let destinations = coverage(fields);
    // Without this, a forgotten key would give away calls to premium-rate and satellite numbers.
    if !fields.has("prefixes") || fields.is_empty_list("prefixes") {
        let hint = "write the destinations, for example `prefixes = [\"441\", \"442\"]`, or `[\"\"]` for all";
        fields.wrong("prefixes", "a bundle needs `prefixes`", hint);
    }
    Some(Bundle { name: name?, minutes: minutes?, destinations })
}

fn coverage(fields: &mut Fields<'_, '_>) -> Coverage {
    let [prefixes, except] = ["prefixes", "except"].map(|key| {
        let list = fields.get(key, |value| set(value, prefix)).unwrap_or_default();
        if list.len() > MAX_PREFIXES {
            let what = format!("`{key}` has {} prefixes, but the limit is {MAX_PREFIXES}", list.len());
            fields.wrong(key, &what, "use shorter prefixes with exceptions");
            return Vec::new();
        }
        list
    });
    if let Some(both) = except.iter().find(|prefix| prefixes.contains(prefix)) {
        fields.wrong("except", &format!("\"{both}\" is in both `prefixes` and `except`"), "remove one of them");
    }
    Coverage { prefixes, except }
}

fn amount(value: &Value<'_>) -> Read<Decimal> {
    let amount = price(value)?;
    if amount.normalize().scale() <= PLACES && amount <= Decimal::from(MAX_AMOUNT) {
        return Ok(amount);
    }
    let hint = format!("write at most {PLACES} decimals, and at most {MAX_AMOUNT}");
    Err(Problem { span: value.span(), what: format!("{amount} is too precise or too large for a fee"), hint })
}
