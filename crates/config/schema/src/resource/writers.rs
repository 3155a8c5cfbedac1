//! Rows with two writers: a provider's file, and a customer or operator who edits them in between.
//!
//! An edit records the keys that it sets in the row's [`FieldWriters`]. A file keeps those keys until it has the same
//! values itself, or is applied with `overwrite`.

use super::edit::read_edited_row;
use super::{EditError, patch};
use crate::document::Document;
use crate::json_path::{get, set};
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Account, FieldWriters, Name, Number, NumberStatus, PortDirection, PortOrder, PortStatus};
use crate::tables::Tables;
use crate::validate::ValidationError;
use serde_json::{Value, json};
use std::sync::Arc;

/// The keys that a file keeps while an operator has set them, although the operator speaks for the provider.
const INTERVENTION_KEYS: [&str; 5] = ["suspended", "divert", "disabled", "disabled_until", "device"];
/// The recorded key of a row that the customer has created.
const CREATION_KEY: &str = "name";
/// The fields that are kept together under one recorded key. The first decides whether two values are the same.
const FIELD_GROUPS: [(&str, &[&str]); 4] = [
    ("password", &["ha1", "ha1_sha256", "realm"]),
    ("ingress.password", &["ingress.ha1", "ingress.ha1_sha256", "ingress.username"]),
    (
        "ingress.from",
        &["ingress.from", "ingress.unverified", "ingress.requested", "ingress.replaced", "ingress.rejected"],
    ),
    ("to", &["to", "original_to"]),
];
/// The most rows that [`KeptChanges::lines`] names.
const MAX_LISTED_KEPT_ROWS: usize = 20;

/// Lists the tables whose rows have [`FieldWriters`].
macro_rules! rows_with_writers {
    ($($kind:ident),+) => {
        #[allow(clippy::wildcard_enum_match_arm, reason = "only the provider writes the other tables")]
        impl Row {
            /// Who has set the row's keys, other than a file.
            #[must_use]
            pub fn writers(&self) -> Option<&FieldWriters> {
                match self {
                    $(Self::$kind(row) => row.writers.as_deref(),)+
                    _ => None,
                }
            }

            /// Replaces [`Self::writers`].
            pub fn set_writers(&mut self, writers: Option<FieldWriters>) {
                let writers = writers.filter(|writers| *writers != FieldWriters::default());
                if self.writers() == writers.as_ref() {
                    return;
                }
                match self {
                    $(Self::$kind(row) => Arc::make_mut(row).writers = writers.map(Box::new),)+
                    _ => {}
                }
            }
        }
    };
}
rows_with_writers!(Account, Trunk, User, Number, Group, Menu, Queue, Room, Announcement);

/// The key under which a change of a field is recorded; `None` if it follows from other fields.
fn recorded_key(field: &str) -> Option<&str> {
    if field == "overrides" || FieldWriters::RECORD_KEYS.contains(&field) {
        return None;
    }
    if field.starts_with("location.") {
        return Some("location");
    }
    let group = FIELD_GROUPS.iter().find(|(_, fields)| fields.contains(&field));
    Some(group.map_or(field, |(key, _)| key))
}

/// The fields that a recorded key stands for.
fn fields_of(key: &str) -> Vec<&str> {
    let group = FIELD_GROUPS.iter().find(|(known, _)| *known == key);
    group.map_or_else(|| vec![key], |(_, fields)| fields.to_vec())
}

impl FieldWriters {
    fn has(&self, key: &str) -> bool {
        self.set_by_customer.iter().chain(&self.set_by_operator).any(|known| **known == *key)
    }

    fn remove(&mut self, key: &str) {
        self.set_by_customer.retain(|known| **known != *key);
        self.set_by_operator.retain(|known| **known != *key);
    }
}

impl Row {
    /// Records who has turned the fields `old` into this row. `old` is an empty object for a new row.
    pub(super) fn record_writer(&mut self, old: &Value, by_customer: bool) {
        let has_interventions = matches!(self, Self::Account(_) | Self::Trunk(_) | Self::User(_));
        if !by_customer && !has_interventions && self.writers().is_none() {
            return;
        }
        let new = self.to_full_json();
        if !by_customer && old["account"] != new["account"] {
            return self.set_writers(None);
        }
        let mut writers = self.writers().cloned().unwrap_or_default();
        for field in patch::changed_fields(old, &new) {
            let Some(key) = recorded_key(&field) else { continue };
            let was_recorded = writers.has(key);
            writers.remove(key);
            // A customer's key stays recorded when an operator changes it again, or the file would restore the stolen
            // password after a reset. An intervention is over once its key is removed.
            let is_kept = if INTERVENTION_KEYS.contains(&key) { !new[key].is_null() } else { was_recorded };
            if by_customer {
                writers.set_by_customer.push(key.into());
            } else if is_kept {
                writers.set_by_operator.push(key.into());
            }
        }
        self.set_writers(Some(writers));
    }

    fn is_created_by_customer(&self) -> bool {
        self.writers().is_some_and(|writers| writers.has(CREATION_KEY))
    }
}

fn deletion_entry(key: &RowKey) -> Name {
    format!("{}:{}", key.kind(), key.id()).into()
}

/// What a file has not overwritten, because somebody else had changed it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeptChanges {
    first_rows: Vec<String>,
    row_count: usize,
}

impl KeptChanges {
    fn add(&mut self, key: &RowKey, what: &str) {
        self.row_count += 1;
        if self.row_count <= MAX_LISTED_KEPT_ROWS {
            self.first_rows.push(format!("{key}: {what}; `--overwrite` applies the file instead"));
        }
    }

    /// One warning for each of the first rows, and one that counts the rest.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.first_rows.clone();
        if self.row_count > lines.len() {
            lines.push(format!(
                "changes by customers or operators are kept in {} more rows",
                self.row_count - lines.len()
            ));
        }
        lines
    }

    /// Explains a fault that may result from what was kept.
    pub(crate) fn extend_hint(&self, fault: &mut ValidationError) {
        if let Some(first) = self.first_rows.first() {
            fault.hint += &format!(" (note on {first})");
        }
    }
}

/// Compares the rows of a file with the stored ones.
pub struct ChangeKeeper<'t> {
    stored: &'t Tables,
    overwrites: bool,
    /// What has been kept so far.
    pub kept: KeptChanges,
}

impl<'t> ChangeKeeper<'t> {
    /// With `overwrites`, the file wins, and only the outdated records are removed.
    #[must_use]
    pub fn new(stored: &'t Tables, overwrites: bool) -> Self {
        Self { stored, overwrites, kept: KeptChanges::default() }
    }

    /// Whether a stored row stays, although the file would delete it by not listing it.
    pub fn keeps_unlisted(&mut self, row: &Row) -> bool {
        let is_kept = !self.overwrites && row.is_created_by_customer();
        if is_kept {
            self.kept.add(&row.key(), "kept it, because the customer has created it");
        }
        is_kept
    }

    /// Whether a row of the file is left out, because the customer has deleted it.
    pub fn keeps_deleted(&mut self, row: &Row) -> bool {
        let Some(account) = row.account().and_then(|name| self.stored.accounts().get(name)) else { return false };
        if self.overwrites || account.deleted_by_customer.is_empty() {
            return false;
        }
        let key = row.key();
        let is_deleted = account.deleted_by_customer.contains(&deletion_entry(&key)) && self.stored.get(&key).is_none();
        if is_deleted {
            self.kept.add(&key, "left it out, because the customer has deleted it");
        }
        is_deleted
    }

    /// Whether a DID of the file is left out, because a port order that the file does not know of has taken it out.
    pub(super) fn keeps_ported_out(&mut self, row: &Row, document: &Document) -> bool {
        let Row::Number(did) = row else { return false };
        let is_ported_out = |did: &Arc<Number>| did.status == NumberStatus::PortedOut;
        if self.overwrites || is_ported_out(did) || !self.stored.numbers().get(&did.number).is_some_and(is_ported_out) {
            return false;
        }
        let mut completed = self.stored.ports().values().filter(|order| order.status == PortStatus::Completed);
        let has_taken_it = |order: &&Arc<PortOrder>| {
            order.direction == PortDirection::Out
                && did.account.as_ref() == Some(&order.account)
                && order.numbers.contains(&did.number)
                && !document.lists(&RowKey::Port(order.name.clone()))
        };
        let Some(order) = completed.find(has_taken_it) else { return false };
        self.kept.add(&row.key(), &format!("kept it ported out, because order {} is completed", order.name));
        true
    }

    /// The row to store in place of an imported one. An import repeats the stored values of the columns that it lacks,
    /// so an equal value does not show that the file knows of a change.
    ///
    /// # Errors
    /// The kept keys contradict the file's.
    pub fn merge_imported(&mut self, row: &Row) -> Result<Row, crate::Error> {
        let mut row = row.clone();
        row.set_writers(self.stored.get(&row.key()).and_then(|was| was.writers().cloned()));
        self.merge(self.stored, &row).map_err(|fault| fault.into_error(None))
    }

    /// The row to store in place of the file's. `tables` have the file's profiles and products.
    pub(crate) fn merge(&mut self, tables: &Tables, row: &Row) -> Result<Row, Box<ValidationError>> {
        let key = row.key();
        let Some(was) = self.stored.get(&key) else { return Ok(row.clone()) };
        let mut row = row.clone();
        if let (Row::Account(was), Row::Account(now), false) = (&was, &mut row, self.overwrites)
            && was.deleted_by_customer != now.deleted_by_customer
        {
            Arc::make_mut(now).deleted_by_customer.clone_from(&was.deleted_by_customer);
        }
        let Some(recorded) = was.writers() else { return Ok(row) };
        if was.account() != row.account() || matches!(&row, Row::Number(did) if !did.in_service()) {
            row.set_writers(None);
            return Ok(row);
        }
        let (stored, listed) = (was.to_full_json(), row.to_full_json());
        let mut restored = listed.clone();
        let mut patch = json!({});
        let mut writers = recorded.clone();
        let mut clauses = Vec::new();
        for (keys, writer) in [(&recorded.set_by_customer, "the customer"), (&recorded.set_by_operator, "an operator")]
        {
            let mut kept_keys = Vec::new();
            for recorded_key in keys {
                let fields = fields_of(recorded_key);
                let differs = get(&stored, fields[0]) != get(&listed, fields[0]);
                // An export repeats the record, so that applying it changes nothing.
                let is_repeated = row.writers().is_some_and(|own| own.has(recorded_key));
                if differs && !self.overwrites {
                    kept_keys.push(format!("`{recorded_key}`"));
                    for field in fields {
                        set(&mut restored, field, get(&stored, field));
                        set(&mut patch, field, get(&stored, field));
                    }
                } else if differs || !is_repeated {
                    writers.remove(recorded_key);
                }
            }
            if !kept_keys.is_empty() {
                clauses.push(format!("{}, which {writer} has changed", kept_keys.join(" and ")));
            }
        }
        if !clauses.is_empty() {
            let what = format!("kept {}", clauses.join(", and "));
            row.remove_inherited(&listed, &patch, false, &mut restored);
            row = read_edited_row(tables, key.kind(), restored)
                .map_err(|refusal| Box::new(conflict(&key, &what, &refusal)))?;
            self.kept.add(&key, &what);
        }
        row.set_writers(Some(writers));
        Ok(row)
    }
}

fn conflict(key: &RowKey, kept: &str, refusal: &EditError) -> ValidationError {
    ValidationError {
        key: key.clone(),
        field: "",
        what: format!("the file contradicts a later change ({kept}): {}", refusal.what),
        hint: "correct the file, or apply it with `--overwrite`".to_owned(),
        other: None,
        absent: None,
    }
}

impl Tables {
    /// Records that a customer deletes a row, unless it has created the row itself.
    pub(super) fn record_deletion(&mut self, row: &Row) {
        let Some(account) = row.account().and_then(|name| self.accounts().get(name)) else { return };
        let entry = deletion_entry(&row.key());
        if row.is_created_by_customer() || account.deleted_by_customer.contains(&entry) {
            return;
        }
        let mut account = Account::clone(account);
        account.deleted_by_customer.push(entry);
        self.put(Row::Account(account.into()));
    }
}

impl Kind {
    /// Whether the table's rows record who has set their keys.
    pub(crate) fn has_writers(self) -> bool {
        matches!(self, Self::Account | Self::Trunk | Self::Number) || crate::CustomerRight::of_table(self).is_some()
    }
}
