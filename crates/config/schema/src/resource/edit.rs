//! Creates, patches and deletes single rows. All edits of a request become one change, or none.

mod caller_ids;
mod life_cycle;
mod reopening;
mod reseller;
mod schedule;

use super::customer::{CustomerEditContext, changed_by_provider};
use super::ownership::{Audience, RiskyEditOptIns, forbidden};
use super::{EditError, EditErrorCode, JsonRow, patch};
use crate::change::Change;
use crate::column::CustomerRight;
use crate::column::output::masked_url;
use crate::document::json;
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Account, Name};
use crate::tables::Tables;
use crate::validate::ValidationError;
use primitives::secret::Ha1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::borrow::Borrow;
use std::fmt;

/// Minimum number of characters of a password that a phone or PBX uses to authenticate to us.
pub const MIN_PASSWORD_CHARS: usize = 12;

/// The longest list of a customer that is parsed. A column may allow less.
const MAX_CUSTOMER_LIST_LEN: usize = 256;
/// The most bytes of a customer's opening hours, whose periods are compared for each call.
const MAX_CUSTOMER_HOURS_BYTES: usize = 1000;

/// The fields that store a password.
const PASSWORD_HASH_FIELDS: [&str; 4] = ["ha1", "ha1_sha256", "ingress.ha1", "ingress.ha1_sha256"];
/// The fields that are shown with their credentials masked.
const MASKED_URL_FIELDS: [&str; 2] = ["url", "warn_url"];

type EditResult<T> = Result<T, Vec<EditError>>;

/// What to do with one row.
#[derive(Clone, Serialize, Deserialize)]
pub enum EditAction {
    /// Adds a row whose key is not in use.
    Create {
        /// The table to add the row to.
        kind: Kind,
        /// The deck of a rate, or the plan of a route.
        parent: Option<Name>,
        /// The new row's fields, as JSON.
        row: Value,
    },
    /// Applies a JSON Merge Patch (RFC 7396).
    Patch(RowKey, Value),
    /// Adds and removes entries of a list of strings.
    Entries {
        /// The row.
        key: RowKey,
        /// The dotted path of the list.
        field: String,
        /// Entries to append unless they are present.
        add: Vec<String>,
        /// Entries to remove if they are present.
        remove: Vec<String>,
    },
    /// Deletes a row.
    Delete {
        /// The row.
        key: RowKey,
        /// For an account: also delete its trunks, users and DIDs.
        cascade: bool,
    },
}

/// Omits the row's fields from the debug output, because they may include passwords.
impl fmt::Debug for EditAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create { kind, .. } => write!(f, "create {kind}"),
            Self::Patch(key, _) | Self::Entries { key, .. } => write!(f, "patch {key}"),
            Self::Delete { key, .. } => write!(f, "delete {key}"),
        }
    }
}

/// An action with its precondition.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowEdit {
    /// What to do.
    pub action: EditAction,
    /// An If-Match value (RFC 9110 §13.1.1) that the row must satisfy before the request.
    pub if_match: Option<String>,
}

/// The edits of one request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RowEdits {
    /// The edits, in the order in which they are applied. References between rows are checked after the last one.
    pub edits: Vec<RowEdit>,
    /// The party on whose behalf the edits are made: the provider or a customer.
    pub audience: Audience,
    /// The risky changes that the request explicitly allows, such as removing a limit.
    pub permits: RiskyEditOptIns,
}

/// The result of valid edits.
#[derive(Clone, Debug)]
pub struct EditOutcome {
    /// The change to commit.
    pub change: Change,
    /// The tables with the change applied.
    pub after: Tables,
    /// The limits and prices that the change removes, one per line.
    pub losses: Vec<String>,
}

impl RowEdits {
    /// Applies the edits to a copy of `before`. The caller must check that any removal of limits or prices was
    /// confirmed.
    ///
    /// # Errors
    /// Returns the reasons for refusing the first wrong edit, or the resulting tables.
    pub fn apply(&self, before: &Tables) -> EditResult<EditOutcome> {
        self.apply_on(before, &CustomerEditContext::default())
    }

    /// Like [`Self::apply`], and also checks a customer's edits against the cluster's nodes.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_on(&self, before: &Tables, nodes: &CustomerEditContext) -> EditResult<EditOutcome> {
        self.apply_all(before, self.edits.iter(), nodes)
    }

    /// Like [`Self::apply`], with `edits` in place of its own. Each is dropped once it is applied.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_each(&self, before: &Tables, edits: impl Iterator<Item = RowEdit>) -> EditResult<EditOutcome> {
        self.apply_all(before, edits, &CustomerEditContext::default())
    }

    fn apply_all(
        &self,
        before: &Tables,
        edits: impl Iterator<Item = impl Borrow<RowEdit>>,
        nodes: &CustomerEditContext,
    ) -> EditResult<EditOutcome> {
        let mut after = before.clone();
        let mut keys = Vec::new();
        let mut deleted_numbers = Vec::new();
        for (index, edit) in edits.enumerate() {
            let edit: &RowEdit = edit.borrow();
            if let EditAction::Delete { key: RowKey::Number(number), .. } = &edit.action {
                deleted_numbers.push(*number);
            }
            let placed = |refusals: Vec<EditError>| {
                refusals.into_iter().map(|refusal| EditError { edit: Some(index), ..refusal }).collect::<Vec<_>>()
            };
            keys.push(self.one(before, &mut after, edit, nodes).map_err(placed)?);
        }
        let placed = |refusals: Vec<EditError>| {
            let of_edit = |refusal: EditError| EditError {
                edit: keys.iter().rposition(|key| refusal.row == Some(key.to_string())),
                ..refusal
            };
            refusals.into_iter().map(of_edit).collect::<Vec<_>>()
        };
        life_cycle::follow(before, &mut after, nodes).map_err(placed)?;
        let faults = after.inherit_keys(before).err().unwrap_or_else(|| after.faults_since(before));
        if !faults.is_empty() {
            return Err(placed(faults.into_iter().map(|fault| self.refusal(before, &after, fault)).collect()));
        }
        // A reseller moves DIDs between its stock and its customers, and can move nothing else.
        let permits = RiskyEditOptIns { moves: self.permits.moves || self.reseller(before).is_some(), ..self.permits };
        before.check_ownership(&after, permits, true).map_err(placed)?;
        for number in deleted_numbers {
            if !self.permits.foreign && !after.numbers().contains_key(&number) {
                after.check_unused_caller(number).map_err(placed)?;
            }
        }
        let change = before.diff(&after);
        for row in &change.put {
            if let Row::Schedule(schedule) = row {
                after.rehearse(schedule).map_err(placed)?;
            }
        }
        Ok(EditOutcome { change, losses: before.row_losses(&after, Vec::new(), ""), after })
    }

    /// Each edit's row as it is in `tables`; `None` if it does not exist there.
    #[must_use]
    pub fn shown(&self, tables: &Tables) -> Vec<Option<JsonRow>> {
        let key = |edit: &RowEdit| match &edit.action {
            EditAction::Create { kind, parent, row } => {
                Some(self.created(tables, *kind, parent.as_ref(), row).ok()?.first()?.key())
            }
            EditAction::Patch(key, _) | EditAction::Entries { key, .. } => Some(key.clone()),
            EditAction::Delete { .. } => None,
        };
        // A row that has just moved is shown, although it has left the account that the request was confined to.
        let audience = if self.audience.is_customer() { &self.audience } else { &Audience::Provider };
        self.edits.iter().map(|edit| tables.show(&key(edit)?, audience)).collect()
    }

    fn one(
        &self,
        before: &Tables,
        tables: &mut Tables,
        edit: &RowEdit,
        nodes: &CustomerEditContext,
    ) -> EditResult<RowKey> {
        let key = match &edit.action {
            EditAction::Create { kind, parent, row } => return self.create(tables, *kind, parent.as_ref(), row, nodes),
            EditAction::Patch(key, _) | EditAction::Entries { key, .. } | EditAction::Delete { key, .. } => key,
        };
        let key = &tables.addressed(key);
        let was = tables.get(key).filter(|row| self.audience.sees(tables, row));
        let was = was.ok_or_else(|| vec![EditError::not_found(key)])?;
        // A sell deck is visible to its accounts, but belongs to none of them.
        let reseller = self.reseller_of_row(tables, &was);
        let is_foreign = self.audience.account().is_some_and(|account| was.account() != Some(account));
        if is_foreign && reseller.is_none() {
            return Err(vec![forbidden(format!("{key} does not belong to the account")).of_row(key)]);
        }
        if let Some(wanted) = &edit.if_match {
            let etag = before.show(key, &self.audience).map(|shown| shown.etag).unwrap_or_default();
            if !wanted.split(',').map(bare_tag).any(|tag| tag == "*" || tag == bare_tag(&etag)) {
                let what = format!("{key} has changed since it was read");
                return Err(vec![
                    EditError::new(EditErrorCode::Stale, what, "read it again, and use its new ETag").of_row(key),
                ]);
            }
        }
        let done = match &edit.action {
            EditAction::Patch(_, patch) => self.patch(tables, &was, patch, nodes),
            EditAction::Entries { field, add, remove, .. } => {
                self.patch(tables, &was, &patch::of_entries(&was.to_full_json(), field, add, remove), nodes)
            }
            EditAction::Delete { cascade, .. } if let Some(reseller) = &reseller => {
                reseller::delete_row(tables, reseller, &was, *cascade)
            }
            EditAction::Delete { cascade, .. } => self.delete(tables, &was, *cascade, nodes),
            EditAction::Create { .. } => Ok(()),
        };
        done.map(|()| key.clone()).map_err(|all| all.into_iter().map(|refusal| refusal.of_row(key)).collect())
    }

    /// Reads a new row. It belongs by default to the account that the request is confined to.
    fn created(&self, tables: &Tables, kind: Kind, parent: Option<&Name>, row: &Value) -> EditResult<Vec<Row>> {
        let mut row = checked(kind, row)?.clone();
        if let Some(reseller) = self.reseller_of_new_row(tables, kind, &row) {
            reseller::complete_new_row(tables, &reseller, kind, &mut row);
            return read(tables, kind, parent, row);
        }
        if let Some(account) = self.audience.account()
            && kind.section().column("account").is_some()
            && row["account"].is_null()
        {
            row["account"] = account.to_string().into();
        }
        if let (Some(account), Some(name)) = (self.customer(tables), row["name"].as_str()) {
            row["name"] = account.row_name(kind, name).into();
        }
        read(tables, kind, parent, row)
    }

    /// The account, if its customer makes the edits.
    fn customer<'t>(&self, tables: &'t Tables) -> Option<&'t Account> {
        let name = self.audience.account().filter(|_| self.audience.is_customer())?;
        tables.accounts().get(name).map(|row| &**row)
    }

    /// Checks a customer's right to create a row with these fields, before they are parsed.
    fn check_new(&self, tables: &Tables, kind: Kind, row: &Value) -> EditResult<()> {
        let account = self.customer(tables).filter(|_| self.audience.manages(tables, kind));
        let account =
            account.ok_or_else(|| vec![forbidden(format!("your account may not create {}", kind.plural()))])?;
        let most = account.most_rows(kind);
        if tables.list((kind, None), None, (Some(&account.name), None)).count() >= most {
            return Err(vec![forbidden(format!("your account has reached its limit of {most} {}", kind.plural()))]);
        }
        let row = checked(kind, row)?;
        self.check_no_hashes(tables, kind, row)?;
        let account = row.get("account").filter(|name| !name.is_null()).map(|_| &*account.name);
        let given = json!({ "name": row["name"], "password": row["password"], "account": account });
        self.check_before_parsing(tables, kind, given, row.clone())
    }

    /// A hash would bypass the minimum length of a password.
    fn check_no_hashes(&self, tables: &Tables, kind: Kind, sent: &Value) -> EditResult<()> {
        let hashes = PASSWORD_HASH_FIELDS
            .into_iter()
            .filter(|path| sent.pointer(&format!("/{}", path.replace('.', "/"))).is_some());
        let has_hash = |device: &Value| PASSWORD_HASH_FIELDS.iter().any(|key| device.get(key).is_some());
        let hashes = hashes.chain(sent["device"].as_array().into_iter().flatten().any(has_hash).then_some("ha1"));
        self.audience.may_change(tables, kind, &hashes.map(str::to_owned).collect::<Vec<_>>())
    }

    fn create(
        &self,
        tables: &mut Tables,
        kind: Kind,
        parent: Option<&Name>,
        row: &Value,
        nodes: &CustomerEditContext,
    ) -> EditResult<RowKey> {
        if let Some(reseller) = self.reseller_of_new_row(tables, kind, row) {
            return self.create_for_reseller(tables, &reseller, (kind, parent), row, nodes);
        }
        if self.audience.is_customer() {
            self.check_new(tables, kind, row)?;
        }
        let above = kind.parent().zip(parent).and_then(|(kind, name)| RowKey::of_id(kind, None, name));
        if let Some(above) = above.filter(|above| tables.get(above).is_none()) {
            return Err(vec![EditError::not_found(&above)]);
        }
        let mut rows = self.created(tables, kind, parent, row)?;
        let new = rows.first().ok_or_else(|| {
            vec![EditError::new(EditErrorCode::Invalid, "the request contains no row", "send its fields")]
        })?;
        let key = new.key();
        if let Some(account) = self.audience.account().filter(|account| new.account() != Some(account)) {
            let what = format!("{key} would not belong to account `{account}`");
            return Err(vec![
                EditError::new(EditErrorCode::Invalid, what, "correct `account`").field("account").of_row(&key),
            ]);
        }
        if tables.get(&key).is_some_and(|old| !life_cycle::assigns(&old, new)) {
            let hint = match kind == Kind::User {
                true => "choose another name, or name it NAME@DOMAIN in the account's own SIP domain",
                false => "choose another key, or change the row with PATCH",
            };
            let refusal = EditError::new(EditErrorCode::Exists, format!("{key} already exists"), hint);
            return Err(vec![refusal.field(key_fields(kind)[0]).of_row(&key)]);
        }
        if self.audience.is_customer() {
            tables.changed_by_customer(None, new, nodes)?;
            if nodes.records_writers() {
                rows[0].record_writer(&json!({}), true);
            }
        }
        rows.into_iter().for_each(|row| tables.put(row));
        Ok(key)
    }

    fn patch(&self, tables: &mut Tables, was: &Row, patch: &Value, nodes: &CustomerEditContext) -> EditResult<()> {
        let (key, old) = (was.key(), was.to_full_json());
        let (kind, mut new) = (key.kind(), old.clone());
        let patch = checked(kind, patch)?;
        // A customer must not be able to probe a hidden value by repeating it.
        let mut sent = patch.clone();
        super::ownership::hide(&self.audience, &mut sent);
        self.audience.may_change(tables, kind, &patch::changed_fields(patch, &sent))?;
        self.check_no_hashes(tables, kind, patch)?;
        if let Some(reseller) = self.reseller_of_patch(tables, was, patch) {
            return self.patch_for_reseller(tables, &reseller, was, patch, nodes);
        }
        if let Row::Number(did) = was {
            self.leave_status(did, patch, &mut new)?;
        }
        patch::merge(&mut new, patch, "")?;
        // A client may send back a URL as it was shown.
        for field in MASKED_URL_FIELDS {
            if old[field].as_str().is_some_and(|url| new[field] == masked_url(url)) {
                new[field] = old[field].clone();
            }
        }
        if self.audience.is_customer() {
            tables.unmask(was, &self.audience, &mut new);
            self.check_before_parsing(tables, kind, old.clone(), new.clone())?;
        }
        was.remove_inherited(&old, patch, self.audience.is_customer(), &mut new);
        let mut rows = read(tables, kind, key.parent(), new)?;
        let Some(now) = rows.first_mut().filter(|now| now.key() == key) else {
            let field =
                key_fields(kind).iter().find(|field| patch.get(**field).is_some_and(|new| *new != old[**field]));
            let hint = "delete the row and create it with its new key, in one request to /api/v1/changes";
            return Err(vec![
                EditError::new(
                    EditErrorCode::Invalid,
                    "the key of a row, such as its name or number, cannot change",
                    hint,
                )
                .field(*field.unwrap_or(&"")),
            ]);
        };
        if self.audience.is_customer() {
            let mut fields = patch::changed_fields(&old, &now.to_full_json());
            // The hashes and the realm follow the password, and validation ties the realm to the account's.
            // `changed_by_customer` checks the overrides.
            fields.retain(|field| field != "overrides" && !follows_password(kind, field));
            self.audience.may_change(tables, kind, &fields)?;
            *now = tables.changed_by_customer(Some(was), now, nodes)?;
        } else {
            *now = changed_by_provider(was, now, nodes);
        }
        if nodes.records_writers() {
            now.record_writer(&old, self.audience.is_customer());
        }
        if kind.child().is_some_and(|child| patch.get(child.as_str()).is_some()) {
            tables.delete(&key);
        }
        rows.into_iter().for_each(|row| tables.put(row));
        Ok(())
    }

    /// Refuses a customer's forbidden fields and long lists by their JSON, because all other changes wait while the
    /// leader parses a row.
    fn check_before_parsing(&self, tables: &Tables, kind: Kind, mut old: Value, mut new: Value) -> EditResult<()> {
        // A client may send back the defaults that it was shown.
        kind.section().add_defaults(&mut old);
        kind.section().add_defaults(&mut new);
        let mut fields = patch::changed_fields(&old, &new);
        // A new password has removed these. The parsed row is checked again.
        fields.retain(|field| !follows_password(kind, field));
        self.audience.may_change(tables, kind, &fields)?;
        if new["hours"] != old["hours"]
            && new["hours"].as_str().is_some_and(|text| text.len() > MAX_CUSTOMER_HOURS_BYTES)
        {
            return Err(vec![forbidden("`hours` has more periods than a customer may list").field("hours")]);
        }
        let length = |row: &Value, path: &str| {
            path.split('.').fold(row, |table, key| &table[key]).as_array().map_or(0, Vec::len)
        };
        match fields.iter().find(|path| length(&new, path) > MAX_CUSTOMER_LIST_LEN.max(length(&old, path))) {
            Some(path) => {
                Err(vec![forbidden(format!("`{path}` has more entries than a customer may list")).field(path)])
            }
            None => Ok(()),
        }
    }

    fn delete(&self, tables: &mut Tables, row: &Row, cascade: bool, nodes: &CustomerEditContext) -> EditResult<()> {
        let key = &row.key();
        if !self.audience.manages(tables, key.kind()) {
            return Err(vec![forbidden(format!("your account may not delete {}", key.kind().plural()))]);
        }
        if self.audience.is_customer() && key.kind() == Kind::User {
            // Otherwise the customer could shed the provider's limits by adding the phone again.
            let fields = row.to_public_json();
            let harmless = ["name", "account", "external_id", "location", "numbering"];
            let harmless = harmless.into_iter().chain(crate::rows::FieldWriters::RECORD_KEYS);
            let bare = harmless.filter_map(|key| Some((key, fields.get(key)?.clone()))).collect();
            self.check_before_parsing(tables, Kind::User, bare, fields)
                .map_err(|_| vec![forbidden("this phone has settings that only your provider may remove")])?;
        }
        if let (RowKey::Account(account), true) = (key, cascade) {
            let kinds = Kind::WORDS.iter().filter_map(|word| Kind::of_word(word));
            let rows = kinds.flat_map(|kind| tables.list((kind, None), None, (Some(account), None)));
            let keys: Vec<RowKey> = rows.map(|row| row.key()).collect();
            keys.iter().for_each(|key| tables.delete(key));
        }
        if self.audience.is_customer() && nodes.records_writers() {
            tables.record_deletion(row);
        }
        tables.delete(key);
        Ok(())
    }

    /// Converts a validation error to an API refusal, rewording hints that refer to TOML files.
    fn refusal(&self, before: &Tables, after: &Tables, fault: ValidationError) -> EditError {
        let ValidationError { key, field, what, hint, absent, .. } = fault;
        let row = after.get(&key);
        let fields = row.as_ref().map(Row::to_public_json).unwrap_or_default();
        let section = fields.as_object().into_iter().flatten().find(|(_, section)| section.get(field).is_some());
        let path = section
            .filter(|_| fields.get(field).is_none())
            .map_or(field.to_owned(), |(name, _)| format!("{name}.{field}"));
        // Any other fault may name rows of other accounts.
        let is_internal = row.as_ref().is_some_and(|row| self.audience.sees(after, row))
            && (absent.is_some()
                || field == "extension"
                || field == "series"
                || CustomerRight::of_table(key.kind()) == Some(CustomerRight::CallFlows));
        if self.audience.is_customer() && !is_internal {
            let refusal =
                EditError::new(EditErrorCode::Invalid, "the value conflicts with other settings", "ask your provider");
            return refusal.field(path);
        }
        let refusal = match absent {
            Some(name) if before.get(&key) == row => {
                let hint = match field == "account" {
                    true => "change or delete that row first; `cascade=true` deletes an account with all its rows",
                    false => "change or delete that row first",
                };
                EditError::new(EditErrorCode::InUse, format!("`{name}` is still used by `{field}` of {key}"), hint)
            }
            Some(name) => {
                EditError::new(EditErrorCode::Invalid, what, format!("create `{name}` first, or correct `{field}`"))
            }
            None => EditError::new(EditErrorCode::Invalid, what, hint),
        };
        refusal.field(path).of_row(&key)
    }
}

impl Row {
    /// Reduces `new`, which is the row's JSON `old` with `patch` applied, to the keys that it does not inherit from a
    /// profile or product.
    pub(super) fn remove_inherited(&self, old: &Value, patch: &Value, by_customer: bool, new: &mut Value) {
        if let Self::Trunk(trunk) = self {
            trunk.remove_inherited(old, patch, by_customer, new);
        } else if let Self::Account(account) = self {
            account.remove_inherited(old, patch, by_customer, new);
        }
    }
}

/// Reads a row of a table without nested rows, and returns the first error.
pub(super) fn read_edited_row(tables: &Tables, kind: Kind, fields: Value) -> Result<Row, EditError> {
    let mut rows = read(tables, kind, None, fields).map_err(|mut refusals| refusals.swap_remove(0))?;
    Ok(rows.swap_remove(0))
}

/// Whether a new password changes this field too.
fn follows_password(kind: Kind, field: &str) -> bool {
    PASSWORD_HASH_FIELDS.contains(&field) || (kind == Kind::User && field == "realm")
}

/// An entity tag without its quotes, and without what a compressing proxy adds: `W/` (nginx) or `-gzip` (Apache). RFC
/// 9110 §13.1.1 asks for strong comparison, but our tags identify a row's values rather than their encoding.
fn bare_tag(tag: &str) -> &str {
    tag.trim().trim_start_matches("W/").trim_matches('"').split('-').next().unwrap_or_default()
}

/// Replaces the generated password of a user's new device with its hashes.
fn hash_device_passwords(tables: &Tables, user: &mut Value) {
    let name = user["name"].as_str().unwrap_or_default().to_owned();
    let (login, domain) = crate::split_user(&name);
    let account = domain.and(user["account"].as_str()).and_then(|name| tables.accounts().get(name));
    let realm = account.map_or(crate::DEFAULT_REALM, |account| account.digest_realm());
    for device in user.get_mut("device").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(password) = device["password"].as_str().filter(|it| it.len() == crate::Device::PASSWORD_CHARS) {
            let Ha1 { md5, sha256 } = Ha1::of_password(login, realm, password);
            *device = serde_json::json!({ "name": device["name"], "ha1": md5, "ha1_sha256": sha256 });
        }
    }
}

/// Reads a row. The password of a user in a SIP domain is hashed for its account's realm, a trunk is
/// merged with its profile, and an account with its product.
fn read(tables: &Tables, kind: Kind, parent: Option<&Name>, mut row: Value) -> EditResult<Vec<Row>> {
    let is_in_domain = kind == Kind::User && row["name"].as_str().is_some_and(|name| name.contains('@'));
    if is_in_domain
        && !row["password"].is_null()
        && row["realm"].is_null()
        && let Some(account) = row["account"].as_str().and_then(|name| tables.accounts().get(name))
    {
        row["realm"] = account.digest_realm().into();
    }
    if kind == Kind::User {
        hash_device_passwords(tables, &mut row);
    }
    let refusal =
        |json::JsonRowError { field, what, hint }| EditError::new(EditErrorCode::Invalid, what, hint).field(field);
    let merged = |row: Row| {
        if let Row::Trunk(trunk) = &row {
            tables.merged(trunk).map(Row::Trunk)
        } else if let Row::Account(account) = &row {
            tables.merge_product(account).map(Row::Account).map_err(|error| vec![error])
        } else {
            Ok(row)
        }
    };
    let rows = json::read(kind, parent, &row).and_then(|rows| rows.into_iter().map(merged).collect());
    rows.map_err(|errors| errors.into_iter().map(refusal).collect())
}

/// Checks that the request's fields are an object, and that its passwords are long enough. A carrier chooses the
/// passwords in `egress`, so those are exempt.
fn checked(kind: Kind, fields: &Value) -> EditResult<&Value> {
    if !fields.is_object() {
        return Err(vec![EditError::new(
            EditErrorCode::Invalid,
            format!("a {kind} is a JSON object"),
            "send its fields in `{ }`",
        )]);
    }
    let passwords = [("password", &fields["password"]), ("ingress.password", &fields["ingress"]["password"])];
    match passwords
        .iter()
        .find(|(_, value)| value.as_str().is_some_and(|text| text.chars().count() < MIN_PASSWORD_CHARS))
    {
        Some((path, _)) => {
            let hint = format!("use at least {MIN_PASSWORD_CHARS} characters");
            Err(vec![EditError::new(EditErrorCode::Invalid, "the password is too short", hint).field(*path)])
        }
        None => Ok(fields),
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "all other tables are keyed by name")]
const fn key_fields(kind: Kind) -> &'static [&'static str] {
    match kind {
        Kind::Number | Kind::Ported | Kind::Dno => &["number"],
        Kind::Rate => &["prefix", "from"],
        Kind::Route => &["prefix", "hours"],
        Kind::Exchange => &["from", "to", "since"],
        _ => &["name"],
    }
}
