//! Separates the keys that a trunk sets itself from those that it inherits.

use super::TRUNK_PROFILE_KEY_PATHS;
use crate::column::output::TomlRowOutput;
use crate::column::{Column, CustomerAccess};
use crate::json_path::{get, is_unset, remove, set_if_absent};
use crate::row::{Kind, Row};
use crate::rows::Trunk;
use crate::tables::Tables;
use serde_json::Value;
use std::sync::Arc;

fn column(path: &str) -> &'static Column {
    Kind::Trunk.section().column(path).expect("the keys of a profile are keys of a trunk")
}

/// The keys that a trunk with a profile sets itself, including secrets.
pub(super) fn own_keys(trunk: &Arc<Trunk>) -> Value {
    let unmerged = trunk.profile.as_ref().and_then(|profile| profile.unmerged.as_ref());
    let mut keys = unmerged.map_or_else(|| Row::Trunk(Arc::clone(trunk)).to_full_json(), |written| written.0.clone());
    if unmerged.is_none() {
        TRUNK_PROFILE_KEY_PATHS.iter().filter(|path| !trunk.overrides(path)).for_each(|path| remove(&mut keys, path));
    }
    remove(&mut keys, "overrides");
    remove_empty_tables(&mut keys);
    keys
}

/// An empty `ingress` stays, because it makes the trunk accept calls.
fn remove_empty_tables(row: &mut Value) {
    let Value::Object(fields) = row else { return };
    fields.values_mut().for_each(remove_empty_tables);
    fields.retain(|key, field| key == "ingress" || field.as_object().is_none_or(|table| !table.is_empty()));
}

impl Row {
    /// The keys to export, if the row is a trunk with a profile or an account with a product.
    pub(crate) fn own_output(&self) -> Option<TomlRowOutput> {
        let keys = if let Self::Trunk(trunk) = self {
            trunk.profile.as_ref()?;
            own_keys(trunk)
        } else if let Self::Account(account) = self {
            crate::products::own_keys(account)?
        } else {
            return None;
        };
        let section = self.key().kind().section();
        let mut output = TomlRowOutput::default();
        section.write_json(&keys, &mut output);
        section.sort(&mut output);
        Some(output)
    }
}

impl Trunk {
    pub(crate) fn overrides(&self, path: &str) -> bool {
        self.profile.as_ref().is_some_and(|profile| profile.overrides.iter().any(|own| **own == *path))
    }

    /// Adds to the trunk's JSON the overrides that it omits because they equal the default.
    pub(crate) fn add_overriding_defaults(&self, row: &mut Value) {
        for path in TRUNK_PROFILE_KEY_PATHS.iter().filter(|path| self.overrides(path)) {
            let Column { default, is_list, .. } = column(path);
            let empty = if *is_list { Value::Array(Vec::new()) } else { Value::Null };
            set_if_absent(row, path, default.as_ref().unwrap_or(&empty));
        }
    }

    /// Reduces `new`, which is the trunk's JSON `old` with `patch` applied, to the keys that the trunk now sets itself.
    pub(crate) fn remove_inherited(&self, old: &Value, patch: &Value, by_customer: bool, new: &mut Value) {
        if new["profile"].is_null() {
            if self.profile.is_none() {
                return;
            }
            remove(new, "unset");
        }
        // A client that sends back the whole row means only the values that it has changed.
        let is_whole = by_customer || patch.get("name").is_some();
        let [shown, wanted] = [old.clone(), new.clone()].map(|mut row| {
            Kind::Trunk.section().add_defaults(&mut row);
            row
        });
        for path in TRUNK_PROFILE_KEY_PATHS.iter() {
            let is_set = !get(patch, path).is_null() && (!is_whole || get(&shown, path) != get(&wanted, path));
            let is_default = get(old, path).is_null() || column(path).default.as_ref() == Some(get(old, path));
            let was_own = if self.profile.is_some() { self.overrides(path) } else { !is_default };
            if !is_set && !was_own {
                remove(new, path);
            }
        }
        remove_empty_tables(new);
    }
}

impl Tables {
    /// The value that a trunk would inherit if it did not set the key.
    fn inheritable(&self, trunk: &Trunk, path: &str) -> Option<&Value> {
        let inheritance = trunk.profile.as_ref().filter(|it| !is_unset(&it.unset, path))?;
        Some(get(&self.profiles().get(&inheritance.name)?.trunk, path)).filter(|value| !value.is_null())
    }

    /// A key that a customer's change would detach from the profile or return to it. Only the provider decides that.
    pub(crate) fn override_forbidden_to_customer(&self, was: &Trunk, now: &Trunk) -> Option<&'static str> {
        let mut moved = TRUNK_PROFILE_KEY_PATHS
            .iter()
            .map(String::as_str)
            .filter(|path| was.overrides(path) != now.overrides(path));
        let is_customers = |path: &str| matches!(column(path).customer, CustomerAccess::Change(_));
        moved.find(|path| !is_customers(path) || self.inheritable(was, path).is_some())
    }

    /// The overrides that are probably unintended, each as its key and a warning.
    pub(crate) fn doubtful_overrides(&self, trunk: &Trunk) -> Vec<(&'static str, String)> {
        let Some(profile) = &trunk.profile else { return Vec::new() };
        let row = Row::Trunk(trunk.clone().into()).to_full_json();
        let warning = |path: &String| {
            let (column, own, inherited) = (column(path), get(&row, path), self.inheritable(trunk, path)?);
            let lacks = |rule: &Value| own.as_array().is_some_and(|own| !own.contains(rule));
            // The export of a trunk without a profile has such keys although nobody chose them.
            let is_left_over = column.is_always_exported() && column.default.as_ref() == Some(own) && own != inherited;
            let drops_rules = column.key == "rules" && inherited.as_array()?.iter().any(lacks);
            let name = &profile.name;
            let text = format!("`{path}` replaces that of profile `{name}`; if that is intended, list it in `unset`");
            (is_left_over || drops_rules).then_some((column.key, text))
        };
        TRUNK_PROFILE_KEY_PATHS.iter().filter(|path| trunk.overrides(path)).filter_map(warning).collect()
    }
}
