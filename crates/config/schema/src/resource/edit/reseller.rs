//! The edits of a reseller. They pass the checks of a customer's edits, with more columns, and the rows get the names,
//! plan and caller policy that keep each customer within the reseller's own terms.

use super::{EditResult, MAX_CUSTOMER_LIST_LEN, RowEdits, checked, follows_password, key_fields, read};
use crate::resource::customer::CustomerEditContext;
use crate::resource::gateways::is_public;
use crate::resource::ownership::forbidden;
use crate::resource::reseller_rights::{is_seller_column, may_reseller_set};
use crate::resource::{EditError, EditErrorCode, patch};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Account, Name, NumberStatus, Trunk};
use crate::tables::Tables;
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The most decks and products of a reseller.
const MAX_RESELLER_DECKS: usize = 20;
const MAX_RESELLER_PRODUCTS: usize = 100;
/// The most trunks and SIP users up to which a reseller may add one to a customer.
const MAX_RESOLD_TRUNKS: usize = 100;
const MAX_RESOLD_USERS: usize = 1_000;
/// The most rates up to which a reseller may add one to a deck.
const MAX_RESELLER_DECK_RATES: usize = 1_000_000;
/// The invoice series of a seller that has chosen none.
const DEFAULT_SERIES: &str = "INV";

impl RowEdits {
    /// The account that makes the edits, if it may resell.
    pub(super) fn reseller(&self, tables: &Tables) -> Option<Arc<Account>> {
        let account = self.customer(tables).filter(|account| account.may_resell())?;
        tables.accounts().get(&account.name).cloned()
    }

    /// The same, if it manages this row.
    pub(super) fn reseller_of_row(&self, tables: &Tables, row: &Row) -> Option<Arc<Account>> {
        let manager = tables.find_manager(row)?;
        self.reseller(tables).filter(|reseller| reseller.name == manager.name)
    }

    /// The same, if it would manage a new row with these fields.
    pub(super) fn reseller_of_new_row(&self, tables: &Tables, kind: Kind, row: &Value) -> Option<Arc<Account>> {
        let reseller = self.reseller(tables)?;
        let is_managed = if matches!(kind, Kind::Trunk | Kind::User) {
            row["account"].as_str().is_some_and(|account| tables.is_managed_by(account, &reseller.name))
        } else {
            kind.is_created_by_resellers()
        };
        is_managed.then_some(reseller)
    }

    /// The same, if it manages this row, or changes only its own details as a seller.
    pub(super) fn reseller_of_patch(&self, tables: &Tables, was: &Row, patch: &Value) -> Option<Arc<Account>> {
        if was.key().kind() == Kind::Account && was.account() == self.audience.account() {
            let paths = list_changed_paths(&json!({}), &without_nulls(patch));
            let is_as_seller = patch.get("invoice").is_some() && paths.iter().all(|path| is_seller_column(path));
            return self.reseller(tables).filter(|_| is_as_seller);
        }
        self.reseller_of_row(tables, was)
    }

    pub(super) fn create_for_reseller(
        &self,
        tables: &mut Tables,
        reseller: &Account,
        (kind, deck): (Kind, Option<&Name>),
        sent: &Value,
        nodes: &CustomerEditContext,
    ) -> EditResult<RowKey> {
        if kind == Kind::Rate {
            let key = RowKey::Deck(deck.cloned().unwrap_or_default());
            if tables.get(&key).is_none_or(|deck| deck.account() != Some(&reseller.name)) {
                return Err(vec![EditError::not_found(&key)]);
            }
        }
        self.check_no_hashes(tables, kind, checked(kind, sent)?)?;
        let given = json!({ "name": sent["name"], "account": sent["account"], "password": sent["password"] });
        check_columns(kind, &given, sent, |path| may_reseller_set(kind, path))?;
        check_prices_are_own(tables, reseller, &json!({}), sent)?;
        check_room(tables, reseller, kind, deck, sent)?;

        let mut rows = self.created(tables, kind, deck, sent)?;
        let Some(new) = rows.first_mut() else { return Err(vec![forbidden("the request contains no row")]) };
        let key = new.key();
        if tables.get(&key).is_some() {
            let hint = "choose another name, or change the row with PATCH";
            let refusal = EditError::new(EditErrorCode::Exists, format!("{key} already exists"), hint);
            return Err(vec![refusal.field(key_fields(kind)[0]).of_row(&key)]);
        }
        *new = check_new_row(tables, new, nodes)?;
        new.record_writer(&json!({}), true);
        if kind == Kind::Account {
            choose_invoice_series(tables, reseller);
        }
        for row in rows {
            tables.put(row);
        }
        Ok(key)
    }

    pub(super) fn patch_for_reseller(
        &self,
        tables: &mut Tables,
        reseller: &Account,
        was: &Row,
        patch: &Value,
        nodes: &CustomerEditContext,
    ) -> EditResult<()> {
        let key = was.key();
        let kind = key.kind();
        let old = was.to_full_json();
        let mut new = old.clone();
        patch::merge(&mut new, patch, "")?;
        tables.unmask(was, &self.audience, &mut new);
        let is_own_account = key == RowKey::Account(reseller.name.clone());
        let may_set = |path: &str| if is_own_account { is_seller_column(path) } else { may_reseller_set(kind, path) };
        check_columns(kind, &old, &new, may_set)?;
        check_prices_are_own(tables, reseller, &old, &new)?;
        check_interventions(was, &old, &new)?;

        let is_reassigned = kind == Kind::Number && check_assignment(tables, reseller, was, patch, &mut new)?;
        if kind == Kind::Account && !is_own_account && new["invoice"].is_object() {
            new["invoice"]["seller"] = json!(reseller.name);
        }
        if kind == Kind::Trunk && !new["ingress"]["password"].is_null() && new["ingress"]["username"].is_null() {
            new["ingress"]["username"] = new["name"].clone();
        }
        // A reseller's products have no plan, so a customer that gets one keeps its own.
        let mut kept = patch.clone();
        if kind == Kind::Account && !old["product"].is_string() && new["product"].is_string() {
            kept["plan"] = old["plan"].clone();
        }
        was.remove_inherited(&old, &kept, false, &mut new);
        let mut rows = read(tables, kind, key.parent(), new)?;
        let Some(now) = rows.first_mut().filter(|now| now.key() == key) else {
            let what = "the key of a row, such as its name or number, cannot change";
            return Err(vec![EditError::new(EditErrorCode::Invalid, what, "delete the row, and create another")]);
        };
        *now = check_changed_row(tables, (!is_reassigned).then_some(was), now, nodes)?;
        now.record_writer(&old, true);
        if kind == Kind::Deck && patch.get("rate").is_some() {
            tables.delete(&key);
        }
        for row in rows {
            tables.put(row);
        }
        Ok(())
    }
}

/// Adds what the reseller does not choose itself to the fields of a new row.
pub(super) fn complete_new_row(tables: &Tables, reseller: &Account, kind: Kind, row: &mut Value) {
    let customer = row["account"].as_str().and_then(|name| tables.accounts().get(name));
    let owner = customer.filter(|_| matches!(kind, Kind::Trunk | Kind::User)).map_or(reseller, |row| &**row);
    if let Some(name) = row["name"].as_str() {
        row["name"] = owner.row_name(kind, name).into();
    }
    if kind == Kind::Account {
        complete_account(reseller, row);
    } else if kind != Kind::Rate {
        row["account"] = json!(owner.name);
    }
    if kind == Kind::Trunk && row["ingress"].is_object() {
        row["ingress"]["plan"] = json!(owner.plan.as_ref().or(reseller.plan.as_ref()));
        row["ingress"]["caller_policy"] = "owned".into();
        if !row["ingress"]["password"].is_null() {
            row["ingress"]["username"] = row["name"].clone();
        }
    }
}

fn complete_account(reseller: &Account, row: &mut Value) {
    row["parent"] = json!(reseller.name);
    row["plan"] = json!(reseller.plan);
    row["approve_addresses"] = reseller.approve_addresses.into();
    row["fraud"] = json!({ "actions": ["block", "hangup"] });
    let defaults = [
        ("currency", json!(reseller.currency)),
        ("timezone", json!(reseller.timezone)),
        ("numbering", json!(reseller.country().map(|country| json!({ "country": country })))),
        ("invoice", json!({ "name": row["name"] })),
    ];
    for (key, value) in defaults {
        if row[key].is_null() {
            row[key] = value;
        }
    }
    if row["invoice"].is_object() {
        row["invoice"]["seller"] = json!(reseller.name);
    }
    // Without an opening balance, a prepaid account has unlimited credit until its first payment.
    if row["balance"].is_null() && (row["billing"] == "prepaid" || row["product"].is_string()) {
        row["balance"] = "0".into();
    }
}

/// Gives a reseller with the default series one of its own.
fn choose_invoice_series(tables: &mut Tables, reseller: &Account) {
    let mut account = reseller.clone();
    let Some(details) = account.invoice.as_mut().filter(|details| *details.series == *DEFAULT_SERIES) else { return };
    details.series = reseller.name.to_ascii_uppercase().into();
    let old = Row::Account(Arc::new(reseller.clone())).to_full_json();
    let mut row = Row::Account(Arc::new(account));
    row.record_writer(&old, true);
    tables.put(row);
}

/// Deletes a row. The DIDs of a deleted customer return to the reseller's stock.
pub(super) fn delete_row(tables: &mut Tables, reseller: &Account, row: &Row, cascade: bool) -> EditResult<()> {
    let key = row.key();
    if !key.kind().is_created_by_resellers() {
        return Err(vec![forbidden("a reseller may not delete numbers; return it to your stock instead")]);
    }
    // Otherwise it could lift a suspension by adding the row again.
    check_interventions(row, &row.to_full_json(), &json!({}))?;
    if let (RowKey::Account(account), true) = (&key, cascade) {
        let kinds = Kind::all().filter(|kind| !matches!(kind, Kind::Account | Kind::Port));
        let rows: Vec<Row> = kinds.flat_map(|kind| tables.list((kind, None), None, (Some(account), None))).collect();
        for owned in rows {
            if owned.key().kind() == Kind::Number {
                let patch = json!({ "account": reseller.name, "status": "reserved" });
                let mut stock = owned.to_full_json();
                patch::merge(&mut stock, &patch, "")?;
                check_assignment(tables, reseller, &owned, &patch, &mut stock)?;
                for mut number in read(tables, Kind::Number, None, stock)? {
                    number.record_writer(&owned.to_full_json(), true);
                    tables.put(number);
                }
            } else {
                tables.delete(&owned.key());
            }
        }
    }
    tables.delete(&key);
    Ok(())
}

/// Refuses the changed columns that `may_set` does not accept, and long lists.
fn check_columns(kind: Kind, old: &Value, new: &Value, may_set: impl Fn(&str) -> bool) -> EditResult<()> {
    let mut paths = list_changed_paths(old, new);
    paths.retain(|path| !follows_password(kind, path));
    for path in paths {
        let value_of = |row: &Value| path.split('.').fold(row, |table, key| &table[key]).clone();
        let (was, now) = (value_of(old), value_of(new));
        // A client may send back the defaults that it was shown.
        let is_default = kind.section().column(&path).is_some_and(|column| {
            column.default.as_ref() == Some(&now) || (column.is_list && now.as_array().is_some_and(Vec::is_empty))
        });
        if was.is_null() && is_default {
            continue;
        }
        let has_provider_name = |rate: &Value| !rate["origin"].is_null() || !rate["band"].is_null();
        let items = now.as_array().map_or(&[][..], Vec::as_slice);
        let is_currency_change = path == "currency" && !was.is_null() && kind == Kind::Account;
        if !may_set(&path) || is_currency_change || (path == "rate" && items.iter().any(has_provider_name)) {
            return Err(vec![forbidden(format!("a reseller may not change `{path}`")).field(path)]);
        }
        if items.len() > MAX_CUSTOMER_LIST_LEN.max(was.as_array().map_or(0, Vec::len)) {
            return Err(vec![forbidden(format!("`{path}` has more entries than a reseller may list")).field(path)]);
        }
    }
    Ok(())
}

/// The dotted paths of the values that differ, also within a table that only one of the rows has.
fn list_changed_paths(old: &Value, new: &Value) -> Vec<String> {
    let tables = [old, new].into_iter().filter_map(Value::as_object);
    let mut keys: Vec<&String> = tables.flat_map(serde_json::Map::keys).collect();
    keys.sort_unstable();
    keys.dedup();
    let mut paths = Vec::new();
    for key in keys.into_iter().filter(|key| old[*key] != new[*key]) {
        let is_table = |value: &Value| value.is_object() || value.is_null();
        if is_table(&old[key]) && is_table(&new[key]) {
            let inner = list_changed_paths(&old[key], &new[key]);
            paths.extend(inner.into_iter().map(|path| format!("{key}.{path}")));
        } else {
            paths.push(key.clone());
        }
    }
    paths
}

/// A merge patch in which each removal counts as a value.
fn without_nulls(patch: &Value) -> Value {
    match patch.as_object() {
        Some(fields) => fields.iter().map(|(key, value)| (key.clone(), without_nulls(value))).collect(),
        None => Value::Bool(true),
    }
}

/// A deck or product that does not exist gets the same answer as one of the provider.
fn check_prices_are_own(tables: &Tables, reseller: &Account, old: &Value, new: &Value) -> EditResult<()> {
    for (field, kind) in [("sell_deck", Kind::Deck), ("inbound_deck", Kind::Deck), ("product", Kind::Product)] {
        let Some(name) = new[field].as_str().filter(|_| new[field] != old[field]) else { continue };
        let row = RowKey::of_id(kind, None, name).and_then(|key| tables.get(&key));
        if row.is_none_or(|row| row.account() != Some(&reseller.name)) {
            let what = format!("your account has no {kind} {name}");
            return Err(vec![EditError::new(EditErrorCode::Foreign, what, "choose one of your own").field(field)]);
        }
    }
    Ok(())
}

/// A reseller may lift only the suspensions that it has imposed.
fn check_interventions(was: &Row, old: &Value, new: &Value) -> EditResult<()> {
    for field in ["suspended", "disabled"] {
        let is_own = was.writers().is_some_and(|writers| writers.set_by_customer.iter().any(|key| **key == *field));
        if old[field] == true && new[field] != true && !is_own {
            return Err(vec![forbidden(format!("your provider has {field} it")).field(field)]);
        }
    }
    Ok(())
}

fn check_room(tables: &Tables, reseller: &Account, kind: Kind, deck: Option<&Name>, row: &Value) -> EditResult<()> {
    let count_of = |owner: &str| tables.list((kind, None), None, (Some(owner), None)).count();
    let customer = row["account"].as_str().unwrap_or_default();
    #[allow(clippy::wildcard_enum_match_arm, reason = "a reseller has one brand, and creates nothing else")]
    let (count, most) = match kind {
        Kind::Account => (tables.customers_of(&reseller.name).count(), reseller.rights().customers as usize),
        Kind::Trunk => (count_of(customer), MAX_RESOLD_TRUNKS),
        Kind::User => (count_of(customer), MAX_RESOLD_USERS),
        Kind::Deck => (count_of(&reseller.name), MAX_RESELLER_DECKS),
        Kind::Product => (count_of(&reseller.name), MAX_RESELLER_PRODUCTS),
        Kind::Rate => {
            let rates = deck.and_then(|name| tables.decks().get(name));
            (rates.map_or(0, |rates| rates.len()), MAX_RESELLER_DECK_RATES)
        }
        _ => (count_of(&reseller.name), 1),
    };
    if count >= most {
        return Err(vec![forbidden(format!("the limit of {most} {} is reached", kind.plural()))]);
    }
    // A trunk without a plan would count as a carrier's.
    if kind == Kind::Trunk && reseller.plan.is_none() {
        return Err(vec![forbidden("your account has no routing plan for new trunks")]);
    }
    Ok(())
}

/// Checks a DID's new account and status. If either changes, this reduces `new` to what `patch` sets, because the next
/// customer must inherit nothing from the last one, and returns `true`.
fn check_assignment(
    tables: &Tables,
    reseller: &Account,
    was: &Row,
    patch: &Value,
    new: &mut Value,
) -> EditResult<bool> {
    let Row::Number(did) = was else { return Ok(false) };
    let account = new["account"].as_str().unwrap_or_default().to_owned();
    let has_new_account = did.account.as_deref() != Some(&account);
    let status = match patch["status"].as_str() {
        Some(word) => NumberStatus::of_word(word),
        None if has_new_account && patch["to"].is_string() => Some(NumberStatus::Active),
        None if has_new_account => Some(NumberStatus::Reserved),
        None => Some(did.status),
    };
    if !has_new_account && status == Some(did.status) {
        return Ok(false);
    }
    if account != *reseller.name && !tables.is_managed_by(&account, &reseller.name) {
        let what = format!("you have no customer {account}");
        return Err(vec![EditError::new(EditErrorCode::Foreign, what, "choose one of your own").field("account")]);
    }
    let is_assignable = |status| matches!(status, NumberStatus::Active | NumberStatus::Reserved);
    let Some(status) = status.filter(|status| is_assignable(*status) && is_assignable(did.status)) else {
        return Err(vec![
            forbidden("a reseller may only reserve and activate numbers that are in its stock").field("status"),
        ]);
    };
    if let Some(fields) = new.as_object_mut() {
        fields.retain(|key, _| matches!(&**key, "number" | "open_length" | "external_id") || !patch[key].is_null());
    }
    new["account"] = account.into();
    new["status"] = status.as_str().into();
    Ok(true)
}

/// The row to store when a reseller creates `new`.
#[allow(clippy::wildcard_enum_match_arm, reason = "the other rows have nothing that the reseller does not choose")]
fn check_new_row(tables: &Tables, new: &Row, nodes: &CustomerEditContext) -> EditResult<Row> {
    match new {
        // Its references to the reseller and the plan are not the reseller's choice.
        Row::Account(account) => {
            let was = Row::Account(Arc::new(Account { divert: None, location: None, ..Account::clone(account) }));
            check_changed_row(tables, Some(&was), new, nodes)
        }
        // Its addresses and caller ID are checked as if they were added to a trunk that has none.
        Row::Trunk(trunk) => {
            let mut empty = Trunk { egress: None, location: None, ..Trunk::clone(trunk) };
            let Some(ingress) = &mut empty.ingress else {
                return Err(vec![forbidden("a trunk needs source addresses or a password").field("ingress")]);
            };
            ingress.from.clear();
            ingress.requested.clear();
            ingress.default_caller = None;
            check_changed_row(tables, Some(&Row::Trunk(Arc::new(empty))), new, nodes)
        }
        other => check_changed_row(tables, None, other, nodes),
    }
}

/// The row to store when a reseller changes `was` to `now`.
fn check_changed_row(tables: &Tables, was: Option<&Row>, now: &Row, nodes: &CustomerEditContext) -> EditResult<Row> {
    match (was, now) {
        // The range of channels in its rights limits only the customer.
        (Some(Row::Account(was)), Row::Account(account)) => {
            let was = Account { channels: account.channels, ..Account::clone(was) };
            tables.changed_by_customer(Some(&Row::Account(Arc::new(was))), now, nodes)
        }
        (Some(old_row @ Row::Trunk(old)), Row::Trunk(wanted)) => {
            let row = tables.changed_by_customer(Some(old_row), now, nodes)?;
            if let Row::Trunk(stored) = &row {
                check_trunk_addresses(old, wanted, stored, nodes)?;
            }
            Ok(row)
        }
        (_, Row::Deck(_) | Row::Rate(_) | Row::Product(_) | Row::Brand(_)) => Ok(now.clone()),
        _ => tables.changed_by_customer(was, now, nodes),
    }
}

/// A gateway elsewhere could be a carrier that trusts the provider's address, or a host in the provider's network.
fn check_trunk_addresses(old: &Trunk, wanted: &Trunk, stored: &Trunk, nodes: &CustomerEditContext) -> EditResult<()> {
    let sources = |trunk: &Trunk| trunk.ingress.as_ref().map(|ingress| ingress.from.clone()).unwrap_or_default();
    let stored_sources = sources(stored);
    if stored_sources.is_empty() && !sources(wanted).is_empty() {
        return Err(vec![forbidden("your provider must approve this address").field("ingress.from")]);
    }
    let gateways = |trunk: &Trunk| trunk.egress.as_ref().map(|egress| egress.gateways.clone()).unwrap_or_default();
    let known = gateways(old);
    let is_on_loopback = !nodes.addresses.is_empty() && nodes.addresses.iter().all(IpAddr::is_loopback);
    for gateway in gateways(wanted).iter().filter(|new| known.iter().all(|old| old.address != new.address)) {
        let address = &gateway.address;
        let ip = address.parse::<SocketAddr>().map(|it| it.ip()).or_else(|_| address.parse::<IpAddr>()).ok();
        let Some(ip) = ip.filter(|ip| stored_sources.iter().any(|block| block.holds(*ip))) else {
            let what = format!("gateway {address} is not one of the trunk's source addresses");
            let hint = "write such an IP address, or let the trunk register";
            return Err(vec![EditError::new(EditErrorCode::Forbidden, what, hint).field("egress.gateways")]);
        };
        if stored.is_unverified_at(ip) && !is_public(ip) && !(is_on_loopback && ip.is_loopback()) {
            let what = format!("gateway {address} is a private address, which your provider must approve first");
            return Err(vec![forbidden(what).field("egress.gateways")]);
        }
    }
    Ok(())
}
