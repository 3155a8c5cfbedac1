//! Merges trunks with their profiles when either changes.
//!
//! A trunk is stored with its profile's settings in it, so calls never look at a profile. A shipped profile is copied
//! into the tables when it is first used, so nodes of different releases agree, and an upgrade changes no trunk.

mod catalogue;
mod overrides;

pub use catalogue::{Origin, TrunkProfileCatalogueEntry};

use crate::change::Change;
use crate::document::json::{self, JsonRowError};
use crate::error::Error;
use crate::json_path::{get, is_unset, remove, set_if_absent};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Name, Trunk, TrunkProfile, TrunkProfileInheritance};
use crate::tables::Tables;
use crate::validate::{MAX_VALIDATION_ERRORS, ValidationError};
use serde_json::Value;
use std::sync::{Arc, LazyLock};

/// The dotted paths of the keys that a profile can set.
static TRUNK_PROFILE_KEY_PATHS: LazyLock<Vec<String>> = LazyLock::new(|| TrunkProfile::settings().paths());

impl Tables {
    /// Extends a change of stored rows, such as an undone revision, so that every trunk agrees with its profile, and
    /// every account with its product.
    ///
    /// # Errors
    /// A trunk or account would be invalid with what it inherits.
    pub fn with_inherited_keys(&self, change: Change) -> Result<Change, Vec<Error>> {
        if self.profiles().is_empty() && self.products().is_empty() {
            return Ok(change);
        }
        let mut after = self.clone();
        after.apply_unchecked(&change);
        match after.inherit_keys(self) {
            Ok(()) => Ok(self.diff(&after)),
            Err(faults) => Err(faults.into_iter().map(|fault| fault.into_error(None)).collect()),
        }
    }

    /// Brings the trunks and accounts up to date with the rows that have changed since `before`.
    pub(crate) fn inherit_keys(&mut self, before: &Self) -> Result<(), Vec<ValidationError>> {
        self.follow_profiles(before)?;
        self.follow_products(before)?;
        self.follow_resellers(before);
        Ok(())
    }

    /// Merges the trunks that have changed since `before`, or whose profiles have.
    fn follow_profiles(&mut self, before: &Self) -> Result<(), Vec<ValidationError>> {
        let is_changed = |name: &Name| before.profiles().get(name) != self.profiles().get(name);
        let changed: Vec<&Name> = before.profiles().keys().filter(|name| is_changed(name)).collect();
        let follows = |trunk: &&Arc<Trunk>| trunk.profile.as_ref().is_some_and(|it| changed.contains(&&it.name));
        let mut trunks: Vec<Arc<Trunk>> = Vec::new();
        before.trunks().differences(self.trunks(), |_, _, now| trunks.extend(now.filter(|it| !follows(it)).cloned()));
        if !changed.is_empty() {
            trunks.extend(self.trunks().values().filter(follows).cloned());
        }
        let mut faults = Vec::new();
        for trunk in &trunks {
            let Some(TrunkProfileInheritance { name, .. }) = trunk.profile.as_deref() else { continue };
            if !self.profiles().contains_key(name) {
                match catalogue::shipped(name) {
                    Some((profile, _)) => self.put(Row::Profile(Arc::clone(profile))),
                    // Validation reports a deleted profile that is still in use.
                    None if before.trunks().get(&trunk.name) == Some(trunk) => continue,
                    None => {}
                }
            }
            match self.merged(trunk) {
                Ok(merged) => self.put(Row::Trunk(merged)),
                Err(errors) => faults.extend(errors.into_iter().map(|error| fault(trunk, name, error))),
            }
        }
        faults.truncate(MAX_VALIDATION_ERRORS);
        if faults.is_empty() { Ok(()) } else { Err(faults) }
    }

    /// The trunk with the current settings of its profile, if it has one.
    pub(crate) fn merged(&self, trunk: &Arc<Trunk>) -> Result<Arc<Trunk>, Vec<JsonRowError>> {
        let Some(TrunkProfileInheritance { name, unset, .. }) = trunk.profile.as_deref() else {
            return Ok(Arc::clone(trunk));
        };
        let Some(profile) = self.profiles().get(name).or_else(|| catalogue::shipped(name).map(|(row, _)| row)) else {
            let known: Vec<&str> = self.profile_names().into_iter().collect();
            let hint = format!("use one of {}, or add that profile first", known.join(", "));
            return Err(vec![JsonRowError::new("profile", &format!("there is no profile `{name}`"), &hint)]);
        };
        if let Some(path) = unset.iter().find(|path| TrunkProfile::settings().column(path).is_none()) {
            let what = format!("`unset` lists `{path}`, which no profile can set");
            return Err(vec![JsonRowError::new("unset", &what, "write a key with its tables, such as `egress.proxy`")]);
        }
        let mut keys = overrides::own_keys(trunk);
        let overrides = TRUNK_PROFILE_KEY_PATHS
            .iter()
            .filter(|path| !get(&keys, path).is_null())
            .map(|it| it.as_str().into())
            .collect();
        remove(&mut keys, "profile");
        remove(&mut keys, "unset");
        inherit(&mut keys, profile, unset);
        let Some(Row::Trunk(mut merged)) = json::read(Kind::Trunk, None, &keys)?.pop() else {
            unreachable!("a trunk is read, or has errors")
        };
        let inheritance =
            TrunkProfileInheritance { name: name.clone(), unset: unset.clone(), overrides, unmerged: None };
        Arc::make_mut(&mut merged).profile = Some(Box::new(inheritance));
        Ok(merged)
    }
}

/// Adds the profile's keys to a trunk's own.
fn inherit(keys: &mut Value, profile: &TrunkProfile, unset: &[Name]) {
    let (has_ingress, has_egress) = (!keys["ingress"].is_null(), !keys["egress"].is_null());
    for path in TRUNK_PROFILE_KEY_PATHS.iter().filter(|path| !is_unset(unset, path)) {
        set_if_absent(keys, path, get(&profile.trunk, path));
    }
    // A carrier's addresses are shared by all its customers, so accepting calls from them must be the trunk's choice.
    if !has_ingress {
        remove(keys, "ingress");
    }
    if !has_egress && keys["egress"]["gateways"].is_null() && keys["ingress"]["registers"] != true {
        remove(keys, "egress");
    }
}

fn fault(trunk: &Trunk, profile: &str, JsonRowError { field, what, hint }: JsonRowError) -> ValidationError {
    let column = Kind::Trunk.section().column(field.split('[').next().unwrap_or_default());
    let what = if field == "profile" { what } else { format!("with profile `{profile}`, {what}") };
    let field = column.map_or("profile", |column| column.key);
    ValidationError { key: RowKey::Trunk(trunk.name.clone()), field, what, hint, other: None, absent: None }
}
