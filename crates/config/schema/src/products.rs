//! Merges accounts with their products when either changes.
//!
//! An account is stored with its product's keys in it, so calls and billing never look at a product. It also lists the
//! keys that it sets itself. Fees and bundles are overridden one by one, as `fee.NAME`, so that an extra fee for one
//! customer does not drop the product's.

use crate::column::Column;
use crate::column::fields::FieldReader;
use crate::document::json::JsonRowError;
use crate::json_path::{get, is_unset, remove, set_if_absent};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Account, Billing, Name, Product, ProductInheritance, SelfService};
use crate::tables::Tables;
use crate::validate::{MAX_VALIDATION_ERRORS, ValidationError};
use serde_json::Value;
use std::sync::{Arc, LazyLock};

/// The keys that describe a product itself.
const OWN_PRODUCT_KEYS: [&str; 4] = ["account", "name", "description", "currency"];
/// The lists whose entries are inherited by name.
const NAMED_LIST_KEYS: [&str; 2] = ["fee", "bundle"];

/// The dotted paths of the other keys that a product supplies.
static INHERITED_KEY_PATHS: LazyLock<Vec<String>> = LazyLock::new(|| {
    let mut paths = Kind::Product.section().paths();
    paths.retain(|path| !OWN_PRODUCT_KEYS.contains(&path.as_str()) && !NAMED_LIST_KEYS.contains(&path.as_str()));
    paths
});

fn column(path: &str) -> &'static Column {
    Kind::Account.section().column(path).expect("the keys of a product are keys of an account")
}

/// The path of a fee or bundle.
fn entry_path(list: &str, name: &str) -> String {
    format!("{list}.{name}")
}

fn name_of(entry: &Value) -> &str {
    entry["name"].as_str().unwrap_or_default()
}

/// The keys, fees and bundles in an account as it is written, among those that a product can supply.
fn list_overrides(written: &Value) -> Vec<Name> {
    let set_paths = INHERITED_KEY_PATHS.iter().filter(|path| !get(written, path).is_null());
    let mut overrides: Vec<Name> = set_paths.map(|path| path.as_str().into()).collect();
    for list in NAMED_LIST_KEYS {
        for entry in written[list].as_array().into_iter().flatten() {
            overrides.push(entry_path(list, name_of(entry)).into());
        }
    }
    overrides
}

impl Tables {
    /// Merges the accounts that have changed since `before`, or whose products have.
    pub(crate) fn follow_products(&mut self, before: &Self) -> Result<(), Vec<ValidationError>> {
        let mut accounts: Vec<Arc<Account>> = Vec::new();
        if before.products() == self.products() {
            before.accounts().differences(self.accounts(), |_, _, now| accounts.extend(now.cloned()));
        } else {
            accounts.extend(self.accounts().values().cloned());
        }
        let mut faults = Vec::new();
        for account in accounts.iter().filter(|account| account.product.is_some()) {
            match self.merge_product(account) {
                Ok(merged) if merged == *account => {}
                Ok(merged) => self.put(Row::Account(merged)),
                Err(JsonRowError { field, what, hint }) => {
                    let key = RowKey::Account(account.name.clone());
                    faults.push(ValidationError {
                        key,
                        field: column(&field).key,
                        what,
                        hint,
                        other: None,
                        absent: None,
                    });
                }
            }
        }
        faults.truncate(MAX_VALIDATION_ERRORS);
        if faults.is_empty() { Ok(()) } else { Err(faults) }
    }

    /// The account with the current keys of its product. Validation reports a product that does not exist.
    pub(crate) fn merge_product(&self, account: &Arc<Account>) -> Result<Arc<Account>, JsonRowError> {
        let Some(inheritance) = account.product.as_deref() else { return Ok(Arc::clone(account)) };
        let Some(product) = self.products().get(&inheritance.name) else { return Ok(Arc::clone(account)) };
        let name = &product.name;
        if let Some(path) = inheritance.unset.iter().find(|path| !is_product_key(path)) {
            let what = format!("`unset` lists `{path}`, which no product can set");
            return Err(JsonRowError::new("unset", &what, "write a key such as `credit_limit`, or `fee.NAME`"));
        }
        if let Some(currency) = product.currency.filter(|currency| *currency != account.currency) {
            let what = format!("product `{name}` is in {currency}, but the account is in {}", account.currency);
            return Err(JsonRowError::new("product", &what, "choose a product in the account's currency"));
        }
        let mut merged = Account::clone(account);
        inheritance.copy_keys(product, &mut merged);
        if merged.billing == Billing::Prepaid && merged.credit_limit.is_some() {
            if inheritance.has_override("credit_limit") {
                let what = format!("`credit_limit` is for postpaid accounts, but product `{name}` is prepaid");
                return Err(JsonRowError::new("credit_limit", &what, "remove it, or write `billing = \"postpaid\"`"));
            }
            merged.credit_limit = None;
        }
        if merged.limits.burst_channels > 0 && merged.limits.burst_price.is_none() {
            let what = format!("`burst_channels` needs a price, and product `{name}` has none");
            return Err(JsonRowError::new("burst_channels", &what, "write `burst_price`, which may be \"0\""));
        }
        Ok(Arc::new(merged))
    }
}

fn is_product_key(path: &str) -> bool {
    let table = path.split('.').next().unwrap_or_default();
    NAMED_LIST_KEYS.contains(&table)
        || (!OWN_PRODUCT_KEYS.contains(&path) && Kind::Product.section().column(path).is_some())
}

impl ProductInheritance {
    /// Records which keys the account has written. A written `overrides` is ignored.
    pub(crate) fn with_written_keys(self, fields: &FieldReader<'_, '_>) -> Option<Self> {
        Some(Self { overrides: list_overrides(&fields.to_json()), ..self })
    }

    /// Whether the account sets a key, or a fee or bundle such as `fee.numbers`, itself.
    #[must_use]
    pub fn has_override(&self, path: &str) -> bool {
        self.overrides.iter().any(|own| **own == *path)
    }

    fn inherits(&self, path: &str) -> bool {
        !self.has_override(path) && !is_unset(&self.unset, path)
    }

    /// Gives `account` the keys of `product` that it does not set itself.
    fn copy_keys(&self, product: &Product, account: &mut Account) {
        macro_rules! inherit {
            ($table:literal, $from:expr, $to:expr, [$($key:ident),+]) => {$(
                if self.inherits(concat!($table, stringify!($key))) {
                    $to.$key.clone_from(&$from.$key);
                }
            )+};
        }
        inherit!("", product, account, [billing, credit_limit, daily_spend_limit, defer_fees, billing_period]);
        inherit!(
            "",
            product,
            account,
            [sell_deck, inbound_deck, message_price, plan, countries, max_rate, channels, cps]
        );
        inherit!(
            "",
            product.limits,
            account.limits,
            [inbound_channels, outbound_channels, line_channels, number_channels]
        );
        inherit!("", product.limits, account.limits, [burst_channels, burst_price, count_internal_calls]);

        let offered = product.self_service.unwrap_or_default();
        let mut rights = account.rights();
        inherit!("self_service.", offered, rights, [forwarding, addresses, passwords, recordings, phones, call_flows]);
        inherit!(
            "self_service.",
            offered,
            rights,
            [call_control, allowed_countries, notifications, api_keys, colleagues]
        );
        inherit!("self_service.", offered, rights, [max_channels, min_channels, emergency_addresses, block_callers]);
        inherit!("self_service.", offered, rights, [divert_all, delete_recordings, customers]);
        account.self_service = (rights != SelfService::default()).then_some(rights);

        account.fees.retain(|fee| self.has_override(&entry_path("fee", &fee.name)));
        account.fees.extend(product.fees.iter().filter(|fee| self.inherits(&entry_path("fee", &fee.name))).cloned());
        // The account's own bundles come first, because a call belongs to the first that covers it.
        account.bundles.retain(|bundle| self.has_override(&entry_path("bundle", &bundle.name)));
        let bundles = product.bundles.iter().filter(|bundle| self.inherits(&entry_path("bundle", &bundle.name)));
        account.bundles.extend(bundles.cloned());
    }
}

/// The keys that an account sets itself; `None` if it has no product.
pub(crate) fn own_keys(account: &Arc<Account>) -> Option<Value> {
    account.product.as_ref()?;
    let merged = Row::Account(Arc::clone(account)).to_full_json();
    let mut keys = merged.clone();
    account.remove_inherited(&merged, &Value::Null, false, &mut keys);
    Some(keys)
}

impl Account {
    /// Adds to the account's JSON the overrides that it omits because they equal the default.
    pub(crate) fn add_overriding_defaults(&self, row: &mut Value) {
        let Some(inheritance) = &self.product else { return };
        for path in INHERITED_KEY_PATHS.iter().filter(|path| inheritance.has_override(path)) {
            let Column { default, is_list, .. } = column(path);
            let empty = if *is_list { Value::Array(Vec::new()) } else { Value::Null };
            set_if_absent(row, path, default.as_ref().unwrap_or(&empty));
        }
    }

    /// Reduces `new`, which is the account's JSON `old` with `patch` applied, to the keys that the account now sets
    /// itself.
    pub(crate) fn remove_inherited(&self, old: &Value, patch: &Value, by_customer: bool, new: &mut Value) {
        let inheritance = self.product.as_deref();
        if new["product"].is_null() {
            if inheritance.is_none() {
                return;
            }
            remove(new, "unset");
        }
        // A client that sends back the whole row means only the values that it has changed.
        let is_whole = by_customer || patch.get("name").is_some();
        for path in INHERITED_KEY_PATHS.iter() {
            let default = column(path).default.as_ref();
            let shown = Some(get(old, path)).filter(|value| !value.is_null()).or(default);
            let sent = get(patch, path);
            let is_set = !sent.is_null() && (!is_whole || shown != Some(sent));
            let was_own = match inheritance {
                Some(inheritance) => inheritance.has_override(path),
                None => shown != default,
            };
            if !is_set && !was_own {
                remove(new, path);
            }
        }
        for list in NAMED_LIST_KEYS {
            let (Some(inheritance), Some(Value::Array(entries))) = (inheritance, new.get_mut(list)) else { continue };
            let section = column(list).nested().expect("a list of tables");
            let with_defaults = |entry: &Value| {
                let mut entry = entry.clone();
                section.add_defaults(&mut entry);
                entry
            };
            let shown: Vec<Value> = old[list].as_array().into_iter().flatten().map(with_defaults).collect();
            entries.retain(|entry| {
                inheritance.has_override(&entry_path(list, name_of(entry))) || !shown.contains(&with_defaults(entry))
            });
            if entries.is_empty() {
                remove(new, list);
            }
        }
        if new["self_service"].as_object().is_some_and(serde_json::Map::is_empty) {
            remove(new, "self_service");
        }
        remove(new, "overrides");
    }
}
