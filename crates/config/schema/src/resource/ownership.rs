//! What belongs to an account, and what its customer may see and change.

use super::reference::{RowReference, target_of};
use super::{EditError, EditErrorCode, MASKED_DESTINATION};
use crate::column::{CustomerAccess, CustomerRight, ReferenceKind, TableDescription};
use crate::digits::E164;
use crate::row::{Kind, Row, RowKey, all_columns};
use crate::rows::{Destination, Name};
use crate::tables::{IndexTerm, Tables};
use crate::validate::MAX_VALIDATION_ERRORS;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::LazyLock;

/// The party on whose behalf rows are read or edited.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum Audience {
    /// The provider, for all rows.
    #[default]
    Provider,
    /// The provider, for the rows of one account only.
    Account(Name),
    /// The customer that holds this account.
    Customer(Name),
}

/// Changes that must be requested explicitly.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RiskyEditOptIns {
    /// Limits and prices may be removed.
    pub losses: bool,
    /// Rows may move from one account to another.
    pub moves: bool,
    /// Caller IDs and destinations need not belong to the row's account.
    pub foreign: bool,
}

impl Audience {
    /// The account to which access is restricted; `None` for the provider with access to all rows.
    #[must_use]
    pub const fn account(&self) -> Option<&Name> {
        match self {
            Self::Provider => None,
            Self::Account(name) | Self::Customer(name) => Some(name),
        }
    }

    /// Whether this party may see the row. Access to one account covers that account's rows and the decks that it pays
    /// by.
    #[must_use]
    pub fn sees(&self, tables: &Tables, row: &Row) -> bool {
        let Some(account) = self.account() else { return true };
        let pays_by = |deck: &Name| {
            let is_it = |used: Option<&Name>| used == Some(deck);
            let row = tables.accounts().get(account);
            row.is_some_and(|row| is_it(row.sell_deck.as_ref()) || is_it(row.inbound_deck.as_ref()))
                || tables.trunks().find(IndexTerm::Account(account)).any(|trunk| is_it(trunk.sell_deck()))
        };
        if self.is_customer() && tables.find_manager(row).is_some_and(|reseller| reseller.name == *account) {
            return true;
        }
        match (row, row.account()) {
            (Row::Deck(deck), _) => pays_by(&deck.name),
            (Row::Rate(rate), _) => pays_by(&rate.deck),
            (Row::Webhook(_), _) if self.is_customer() => false,
            (Row::Group(_) | Row::Menu(_) | Row::Queue(_) | Row::Room(_) | Row::Announcement(_), _)
                if !self.has(tables, CustomerRight::CallFlows) =>
            {
                false
            }
            (_, owner) => owner == Some(account),
        }
    }

    /// Whether this field is hidden from this party, in every table.
    #[must_use]
    pub fn hides(&self, field: &str) -> bool {
        static FIELDS_HIDDEN_FROM_CUSTOMERS: LazyLock<Vec<&str>> = LazyLock::new(|| {
            let hidden = all_columns().iter().filter(|column| column.customer == CustomerAccess::Hidden);
            hidden.map(|column| column.key).collect()
        });
        self.is_customer() && FIELDS_HIDDEN_FROM_CUSTOMERS.contains(&field)
    }

    pub(super) const fn is_customer(&self) -> bool {
        matches!(self, Self::Customer(_))
    }

    /// Whether this party has a right. The provider has all.
    #[must_use]
    pub fn has(&self, tables: &Tables, right: CustomerRight) -> bool {
        let Self::Customer(account) = self else { return true };
        tables.accounts().get(account).is_some_and(|row| row.rights().grants(right))
    }

    /// Whether this party may change the column at a dotted path, in the rows that it owns.
    #[must_use]
    pub fn may_set(&self, tables: &Tables, kind: Kind, path: &str) -> bool {
        !self.is_customer() || CustomerRight::of_column(kind, path).any(|right| self.has(tables, right))
    }

    /// Whether this party may create and delete rows of a table.
    #[must_use]
    pub fn manages(&self, tables: &Tables, kind: Kind) -> bool {
        !self.is_customer() || CustomerRight::of_table(kind).is_some_and(|right| self.has(tables, right))
    }

    /// Checks that this party may change these fields, given as dotted paths.
    pub(super) fn may_change(&self, tables: &Tables, kind: Kind, fields: &[String]) -> Result<(), Vec<EditError>> {
        match fields.iter().find(|field| !self.may_set(tables, kind, field)) {
            Some(field) => Err(vec![forbidden(format!("a customer may not change `{field}`")).field(field)]),
            None => Ok(()),
        }
    }
}

pub(super) fn forbidden(what: impl Into<String>) -> EditError {
    EditError::new(EditErrorCode::Forbidden, what, "ask your provider to make this change")
}

/// Removes the fields that `audience` must not see.
pub(super) fn hide(audience: &Audience, row: &mut Value) {
    if let Value::Object(fields) = row {
        fields.retain(|key, _| !audience.hides(key));
        fields.values_mut().for_each(|field| hide(audience, field));
    }
}

impl Tables {
    /// Checks that the change to `after` takes no row from its account, and adds no reference to another account's
    /// rows. With `hosted_callers`, a new caller ID must also be one of the account's DIDs.
    ///
    /// # Errors
    /// Returns up to a hundred violations.
    pub fn check_ownership(
        &self,
        after: &Self,
        permits: RiskyEditOptIns,
        hosted_callers: bool,
    ) -> Result<(), Vec<EditError>> {
        let mut check = OwnershipCheck { before: self, after, permits, hosted_callers, found: Vec::new() };
        self.steps(after, |step| {
            let is_checked = |row: &&Row| row.account().is_some() || matches!(row, Row::User(_) | Row::Trunk(_));
            if let Some(row) = step.row().filter(is_checked) {
                check.row(row);
            }
        });
        if check.found.is_empty() { Ok(()) } else { Err(check.found) }
    }

    /// Checks that no user or trunk still presents the deleted DID `number` as its caller ID.
    pub(super) fn check_unused_caller(&self, number: E164) -> Result<(), Vec<EditError>> {
        let term = IndexTerm::Caller(number);
        let users = self.users().find(term).cloned().map(Row::User);
        let rows = users.chain(self.trunks().find(term).cloned().map(Row::Trunk));
        let refusal = |row: Row| {
            let (key, references) = (row.key(), row.references());
            let field = references.into_iter().find(|reference| reference.how == ReferenceKind::CallerId)?.field;
            let what = format!("`{number}` is still used by `{field}` of {key}");
            let hint = "change that row first, or add `allow_foreign=true` to keep the caller ID";
            Some(EditError::new(EditErrorCode::InUse, what, hint).field(field).of_row(&key))
        };
        let found: Vec<EditError> = rows.filter_map(refusal).take(MAX_VALIDATION_ERRORS).collect();
        if found.is_empty() { Ok(()) } else { Err(found) }
    }

    /// The row's fields as `audience` may see them, never including secrets. A customer's row shows a destination
    /// outside the account as `other`, because its name may be a carrier's or another customer's.
    #[must_use]
    pub fn to_json(&self, row: &Row, audience: &Audience) -> Value {
        let mut fields = row.to_public_json();
        hide(audience, &mut fields);
        if let Audience::Customer(account) = audience {
            // A reseller sees the destinations of a customer as that customer does.
            self.mask(row.key().kind().section(), row.account().unwrap_or(account), &mut fields);
        }
        if let (Row::Rate(rate), Audience::Customer(_), Value::Object(fields)) = (row, audience, &mut fields) {
            let conditions = rate.qualifier.conditions();
            let is_private = |name: &&str| self.is_private_name(name, &rate.deck);
            if let Some(zone) = conditions.origin.filter(is_private).and_then(|name| self.zones().get(name)) {
                fields.remove("origin");
                fields.insert("origin_prefixes".into(), zone.listed_prefixes().into());
            }
            if let Some(band) = conditions.band.and_then(|name| self.bands().get(name)) {
                fields.retain(|key, _| key != "band" || !is_private(&&*band.name));
                fields.insert("band_hours".into(), band.hours.as_str().into());
            }
        }
        fields
    }

    fn mask(&self, section: &TableDescription, account: &Name, fields: &mut Value) {
        for column in &section.columns {
            let items = match fields.get_mut(column.key) {
                Some(Value::Array(items)) => items.as_mut_slice(),
                Some(value) => std::slice::from_mut(value),
                None => continue,
            };
            for item in items {
                if let Some(inner) = column.nested() {
                    self.mask(inner, account, item);
                } else if column.value.refers == Some(ReferenceKind::Destination)
                    && let Some(named) = item.as_str().and_then(|text| target_of(ReferenceKind::Destination, text))
                    && !self.is_available(&named, account)
                {
                    *item = MASKED_DESTINATION.into();
                }
            }
        }
    }

    /// Whether the customer of `account` may name this row: its own, or a built-in announcement for its call flows.
    pub(super) fn is_available(&self, key: &RowKey, account: &Name) -> bool {
        match self.account_of(key) {
            _ if matches!(key, RowKey::Number(it) if self.did(*it).is_some_and(|did| !did.in_service())) => false,
            Some(owner) if matches!(key.kind(), Kind::Deck | Kind::Product) => {
                owner == *account || self.parent_of(account) == Some(&owner)
            }
            Some(owner) => owner == *account,
            None => {
                matches!(key, RowKey::Announcement(name) if prompts::BUILT_IN_NAMES.contains(&&**name))
                    && Audience::Customer(account.clone()).has(self, CustomerRight::CallFlows)
            }
        }
    }

    /// Whether the customers of `deck` must not see the name of a zone or band, because it is or begins with the name
    /// of another deck or a trunk. A vendor's zones are named like `alpha-eea`, and a derived deck uses them too.
    #[must_use]
    pub fn is_private_name(&self, name: &str, deck: &str) -> bool {
        let mut owners = name.match_indices(['-', '_', '.']).map(|(end, _)| &name[..end]).chain([name]);
        owners.any(|owner| owner != deck && (self.decks().contains_key(owner) || self.trunks().contains_key(owner)))
    }

    pub(super) fn account_of(&self, key: &RowKey) -> Option<Name> {
        if let RowKey::Number(number) = key {
            return self.did(*number)?.account.clone();
        }
        self.get(key)?.account().cloned()
    }

    /// The rows that refer to a DID, user, trunk, group, menu or announcement.
    pub(super) fn referring_to(&self, key: &RowKey) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut find = |term: IndexTerm<'_>| {
            rows.extend(self.users().find(term).cloned().map(Row::User));
            rows.extend(self.trunks().find(term).cloned().map(Row::Trunk));
            rows.extend(self.numbers().find(term).cloned().map(Row::Number));
            rows.extend(self.accounts().find(term).cloned().map(Row::Account));
        };
        if let RowKey::Trunk(name) = key {
            find(IndexTerm::Recorder(name));
        }
        if let RowKey::Number(number) = key {
            find(IndexTerm::Caller(*number));
            find(IndexTerm::Callback(*number));
        }
        let mailbox = if let RowKey::User(name) = key { Some(Destination::Voicemail(name.clone())) } else { None };
        let named = format!("{}:{}", key.kind(), key.id()).parse().ok().filter(|_| key.kind() != Kind::Number);
        let destinations: Vec<Destination> = named.into_iter().chain(mailbox).collect();
        destinations.iter().for_each(|here| find(IndexTerm::LeadsTo(here)));
        for here in destinations {
            let (groups, menus) = (self.groups().values(), self.menus().values());
            rows.extend(groups.filter(|row| row.destinations().any(|(_, to)| *to == here)).cloned().map(Row::Group));
            rows.extend(menus.filter(|row| row.destinations().any(|(_, to)| *to == here)).cloned().map(Row::Menu));
            let names = |row: &&std::sync::Arc<crate::Queue>| {
                row.on_overflow.as_ref() == Some(&here)
                    || matches!(&here, Destination::User(user) if row.agents.contains(user))
                    || matches!(&here, Destination::Announcement(name) if row.music.as_ref() == Some(name))
            };
            rows.extend(self.queues().values().filter(names).cloned().map(Row::Queue));
        }
        if let RowKey::Announcement(name) = key {
            let menus = self.menus().values();
            let playing = menus.filter(|row| row.prompt == *name || row.invalid_prompt.as_ref() == Some(name));
            rows.extend(playing.cloned().map(Row::Menu));
        }
        rows
    }

    /// The account of the user, trunk, group, menu or announcement that a destination names.
    #[must_use]
    pub fn owner_of(&self, to: &Destination) -> Option<&Name> {
        match to {
            Destination::User(name) | Destination::Voicemail(name) => self.users().get(name)?.account.as_ref(),
            Destination::Trunk(name) => self.trunks().get(name)?.account.as_ref(),
            Destination::Group(name) => self.groups().get(name)?.account.as_ref(),
            Destination::Menu(name) => self.menus().get(name)?.account.as_ref(),
            Destination::Queue(name) => self.queues().get(name)?.account.as_ref(),
            Destination::Room(name) => self.rooms().get(name)?.account.as_ref(),
            Destination::Announcement(name) => self.announcements().get(name)?.account.as_ref(),
            Destination::Number(_) | Destination::Plan(_) | Destination::Unassigned | Destination::Stream(_) => None,
        }
    }
}

struct OwnershipCheck<'t> {
    before: &'t Tables,
    after: &'t Tables,
    permits: RiskyEditOptIns,
    hosted_callers: bool,
    found: Vec<EditError>,
}

impl OwnershipCheck<'_> {
    /// Checks the ownership rules for one row. Only what the change introduces is checked, so that a row with an older
    /// exception can still be edited.
    fn row(&mut self, row: &Row) {
        let (key, after) = (row.key(), self.after);
        let was = self.before.get(&key);
        // A new DID inside a block takes its number from the account of that block.
        let old_owner = self.before.account_of(&key);
        let has_new_owner = old_owner.as_ref() != row.account();
        if let Some(owner) = old_owner.filter(|_| has_new_owner && !self.permits.moves) {
            let what = format!("{key} belongs to account `{owner}`");
            return self.report(
                &key,
                EditError::new(
                    EditErrorCode::OtherAccount,
                    what,
                    "to move it, add `move=true` (`--move` on the command line)",
                )
                .field("account"),
            );
        }
        let kept = was.as_ref().filter(|_| !has_new_owner).map(Row::references).unwrap_or_default();
        self.references(row, |new| !kept.iter().any(|old| old.how == new.how && old.target == new.target));
        if has_new_owner {
            for other in after.referring_to(&key) {
                self.references(&other, |reference| reference.target == key);
            }
        }
    }

    fn references(&mut self, row: &Row, is_new: impl Fn(&RowReference) -> bool) {
        let key = row.key();
        for RowReference { field, how, target } in row.references().into_iter().filter(is_new) {
            let what = match (how, row.account(), self.after.account_of(&target)) {
                (_, account, owner) if account == owner.as_ref() => continue,
                // Validation checks the references to a reseller and to its prices.
                (ReferenceKind::Table("account" | "deck" | "product"), ..) => continue,
                (ReferenceKind::CallerId | ReferenceKind::Number, _, Some(owner)) => {
                    format!("caller ID {} is a number of account `{owner}`", target.id())
                }
                (ReferenceKind::CallerId, Some(account), None) if self.hosted_callers => {
                    format!("caller ID {} is not a number of account `{account}`", target.id())
                }
                (_, Some(account), Some(owner)) => {
                    let to = format!("{}:{}", target.kind(), target.id());
                    format!("{} of account `{account}` would lead to `{to}` of account `{owner}`", key.id())
                }
                _ => continue,
            };
            self.foreign(&key, &field, what);
        }
    }

    fn foreign(&mut self, key: &RowKey, field: &str, what: String) {
        if !self.permits.foreign {
            let hint =
                "use one of the same account, or add `allow_foreign=true` (`--allow-foreign` on the command line)";
            self.report(key, EditError::new(EditErrorCode::Foreign, what, hint).field(field));
        }
    }

    fn report(&mut self, key: &RowKey, refusal: EditError) {
        let refusal = refusal.of_row(key);
        if self.found.len() < MAX_VALIDATION_ERRORS && !self.found.contains(&refusal) {
            self.found.push(refusal);
        }
    }
}
