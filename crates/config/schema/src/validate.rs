//! Cross-row validation: references must resolve, and nothing may be ambiguous.

mod affected_rows;
mod announcements;
mod decks;
mod destructive;
mod domains;
mod early_references;
mod life_cycle;
mod menus;
mod numbering;
mod numbers;
mod resellers;
mod routes;
mod trunks;
mod warnings;

use crate::document::{Document, nearest};
use crate::error::Error;
use crate::row::{Kind, RowKey};
use crate::rows::{Account, Name, Screen, Trunk, User, Webhook};
use crate::tables::{IndexedTable, Tables};
use affected_rows::RowsToRevalidate;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of names searched for a spelling suggestion.
const MAX_SUGGESTION_CANDIDATES: usize = 10_000;

/// Maximum number of errors reported.
pub(crate) const MAX_VALIDATION_ERRORS: usize = 100;

impl Tables {
    /// Checks that the rows are consistent: every reference resolves, and nothing is ambiguous.
    ///
    /// # Errors
    /// Returns the inconsistencies found.
    pub fn validate(&self) -> Result<(), Vec<Error>> {
        let faults = self.faults();
        if faults.is_empty() { Ok(()) } else { Err(faults.into_iter().map(|fault| fault.into_error(None)).collect()) }
    }

    /// Like [`Tables::validate`], for tables derived from the valid tables `before`. Checks only the rows that the
    /// difference can affect.
    ///
    /// # Errors
    /// Returns the inconsistencies found.
    pub fn validate_since(&self, before: &Self) -> Result<(), Vec<Error>> {
        let faults = self.faults_since(before);
        if faults.is_empty() { Ok(()) } else { Err(faults.into_iter().map(|fault| fault.into_error(None)).collect()) }
    }

    /// Collects up to a hundred inconsistencies.
    pub(crate) fn faults(&self) -> Vec<ValidationError> {
        self.faults_in(None)
    }

    pub(crate) fn faults_since(&self, before: &Self) -> Vec<ValidationError> {
        self.faults_in(RowsToRevalidate::of(before, self).as_ref())
    }

    fn faults_in(&self, focus: Option<&RowsToRevalidate>) -> Vec<ValidationError> {
        let mut rules = Validator { tables: self, focus, faults: Vec::new() };
        rules.account_rows().for_each(|row| rules.account(row));
        rules.user_rows().for_each(|row| rules.user(row));
        self.screens().values().for_each(|row| rules.screen(row));
        rules.products();
        rules.webhooks();
        rules.mailers();
        rules.brands();
        rules.resellers();
        rules.storage();
        rules.streams();
        rules.groups_and_menus();
        rules.queues_and_rooms();
        rules.schedules();
        rules.lookups();
        rules.announcements();
        rules.decks();
        rules.trunks();
        rules.routes();
        rules.numbers();
        rules.port_orders();
        rules.caller_ids();
        rules.numberings();
        rules.faults.truncate(MAX_VALIDATION_ERRORS);
        for fault in rules.faults.iter_mut().filter(|fault| fault.absent.is_none()) {
            if let RowKey::Trunk(name) = &fault.key
                && let Some(profile) = self.trunks().get(name).and_then(|trunk| trunk.profile.as_ref())
            {
                fault.hint += &format!(" (the trunk also has the keys of profile `{}`)", profile.name);
            }
        }
        rules.faults
    }
}

/// A row that is inconsistent with the others.
pub(crate) struct ValidationError {
    pub(crate) key: RowKey,
    pub(crate) field: &'static str,
    pub(crate) what: String,
    pub(crate) hint: String,
    /// The conflicting row and field, if any.
    pub(crate) other: Option<(RowKey, &'static str)>,
    /// The referenced name that does not exist, if any.
    pub(crate) absent: Option<Name>,
}

impl ValidationError {
    /// Converts to an error, with the source location if the row came from `document`.
    pub(crate) fn into_error(self, document: Option<&Document>) -> Error {
        let Self { key, field, what, hint, other, absent: _ } = self;
        let beside = other.map(|(key, field)| match document.and_then(|document| document.place(&key, field)) {
            Some(place) => format!("; see `{field}` in {place}"),
            None => format!("; see `{field}` of {key}"),
        });
        let what = what + &beside.unwrap_or_default();
        match document.and_then(|document| document.place(&key, field)) {
            Some(place) => Error::Written { place, what: format!("{key}: {what}"), hint },
            None => Error::Row { key, what, hint },
        }
    }
}

impl Error {
    /// Creates an error for a row that is invalid on its own, with its line if it came from `document`.
    #[must_use]
    pub fn of_row(key: RowKey, what: String, hint: String, document: Option<&Document>) -> Self {
        ValidationError { key, field: "", what, hint, other: None, absent: None }.into_error(document)
    }
}

struct Validator<'t> {
    tables: &'t Tables,
    /// The rows to check; `None` is all.
    focus: Option<&'t RowsToRevalidate>,
    faults: Vec<ValidationError>,
}

type SharedRowIter<'t, R> = Box<dyn Iterator<Item = &'t Arc<R>> + 't>;

impl<'t> Validator<'t> {
    /// The rows of a large table that need checking: those that the change may have made invalid, or all.
    fn rows<K: Ord + Clone, R>(
        &self,
        table: &'t IndexedTable<K, R>,
        keys: fn(&RowsToRevalidate) -> &BTreeSet<K>,
    ) -> SharedRowIter<'t, R> {
        match self.focus {
            Some(focus) => Box::new(keys(focus).iter().filter_map(|key| table.get(key))),
            None => Box::new(table.values()),
        }
    }

    fn account_rows(&self) -> SharedRowIter<'t, Account> {
        self.rows(self.tables.accounts(), |focus| &focus.accounts)
    }

    fn user_rows(&self) -> SharedRowIter<'t, User> {
        self.rows(self.tables.users(), |focus| &focus.users)
    }

    fn trunk_rows(&self) -> SharedRowIter<'t, Trunk> {
        let is_in_focus = self.focus.is_none_or(|focus| focus.trunks);
        Box::new(self.tables.trunks().values().take_while(move |_| is_in_focus))
    }
}

impl Validator<'_> {
    fn fault(&mut self, key: RowKey, field: &'static str, what: String, hint: impl Into<String>) {
        if self.faults.len() < MAX_VALIDATION_ERRORS {
            self.faults.push(ValidationError { key, field, what, hint: hint.into(), other: None, absent: None });
        }
    }

    /// Reports two conflicting fields; `here` is the one to fix.
    fn clash(&mut self, here: (RowKey, &'static str), there: (RowKey, &'static str), what: String, hint: &str) {
        if self.faults.len() < MAX_VALIDATION_ERRORS {
            let (key, field) = here;
            self.faults.push(ValidationError { key, field, what, hint: hint.into(), other: Some(there), absent: None });
        }
    }

    /// Checks that a referenced row exists.
    fn refer(&mut self, key: &RowKey, field: &'static str, kind: Kind, name: Option<&Name>) {
        let Some(name) = name else { return };
        self.check_price_owner(key, field, kind, name);
        let is_built_in = kind == Kind::Announcement && prompts::BUILT_IN_NAMES.contains(&&**name);
        let there = is_built_in || self.tables.by_name(kind).is_some_and(|table| table.has(name));
        // Finding a suggestion is slow, and a list may have a million wrong names.
        if !there && self.faults.len() < MAX_VALIDATION_ERRORS {
            let hint = match self.like(kind, name) {
                Some(near) => format!("did you mean `{near}`? Else write [[{kind}]] with `name = \"{name}\"`"),
                None => format!("write [[{kind}]] with `name = \"{name}\"`, or correct `{field}`"),
            };
            let what = format!("`{field}` names {kind} `{name}`, which does not exist");
            self.faults.push(ValidationError {
                key: key.clone(),
                field,
                what,
                hint,
                other: None,
                absent: Some(name.clone()),
            });
        }
    }

    /// Suggests a similar existing name.
    fn like(&self, kind: Kind, name: &str) -> Option<&str> {
        let names = self.tables.by_name(kind)?.names();
        let near: Vec<&str> = names
            .map(|known| &**known)
            .filter(|known| known.len().abs_diff(name.len()) < 3)
            .take(MAX_SUGGESTION_CANDIDATES)
            .collect();
        nearest(name, &near)
    }

    /// Checks that a destination trunk exists and can receive calls.
    fn callable(&mut self, key: &RowKey, field: &'static str, name: &Name) {
        match self.tables.trunks().get(name) {
            None => self.refer(key, field, Kind::Trunk, Some(name)),
            Some(trunk) if trunk.takes_calls() => {}
            Some(_) => {
                let what = format!("`{field}` names trunk `{name}`, which has no gateway and does not register");
                self.fault(key.clone(), field, what, format!("give `{name}` a [trunk.egress] with gateways"));
            }
        }
    }

    fn account(&mut self, row: &Account) {
        let key = RowKey::Account(row.name.clone());
        self.account_domain(&key, row);
        self.refer(&key, "parent", Kind::Account, row.parent.as_ref());
        self.account_announcements(row);
        if let Some(to) = &row.divert {
            self.destination(&key, "divert", to);
        }
        self.refer(&key, "sell_deck", Kind::Deck, row.sell_deck.as_ref());
        self.refer(&key, "inbound_deck", Kind::Deck, row.inbound_deck.as_ref());
        self.refer(&key, "seller", Kind::Account, row.invoice.as_ref().and_then(|invoice| invoice.seller.as_ref()));
        for limit in row.fraud.iter().flat_map(|fraud| &fraud.limits) {
            let zone = Some(&limit.group).filter(|group| !crate::FraudLimit::BUILT_IN_GROUPS.contains(&&***group));
            self.refer(&key, "limits", Kind::Zone, zone);
        }
        self.refer(&key, "plan", Kind::Plan, row.plan.as_ref());
        self.refer(&key, "product", Kind::Product, row.product.as_ref().map(|product| &product.name));
    }

    fn products(&mut self) {
        for row in self.tables.products().values() {
            let key = RowKey::Product(row.name.clone());
            self.refer(&key, "sell_deck", Kind::Deck, row.sell_deck.as_ref());
            self.refer(&key, "inbound_deck", Kind::Deck, row.inbound_deck.as_ref());
            self.refer(&key, "plan", Kind::Plan, row.plan.as_ref());
        }
    }

    fn user(&mut self, row: &User) {
        let key = RowKey::User(row.name.clone());
        self.refer(&key, "account", Kind::Account, row.account.as_ref());
        self.user_domain(&key, row);
        row.destinations().for_each(|(field, to)| self.destination(&key, field, to));
        self.recording(&key, row.recording.as_deref());
        self.refer(&key, "plan", Kind::Plan, row.plan.as_ref());
    }

    fn streams(&mut self) {
        for row in self.tables.streams().values() {
            if let Some(to) = &row.on_disconnect {
                self.destination(&RowKey::Stream(row.name.clone()), "on_disconnect", to);
            }
            for to in &row.transfer_to {
                self.destination(&RowKey::Stream(row.name.clone()), "transfer_to", to);
            }
        }
    }

    fn recording(&mut self, key: &RowKey, recording: Option<&crate::Recording>) {
        let Some(recording) = recording else { return };
        self.refer(key, "record_notice", Kind::Announcement, recording.record_notice.as_ref());
        self.refer(key, "siprec", Kind::Trunk, recording.siprec.as_ref());
        let recorder = recording.siprec.as_ref().and_then(|name| self.tables.trunks().get(name));
        if let Some(trunk) = recorder.filter(|trunk| !trunk.has_gateways()) {
            let what = format!("`siprec` names trunk `{}`, which has no gateway", trunk.name);
            self.fault(key.clone(), "siprec", what, "list the recorder's addresses in its [trunk.egress] `gateways`");
        }
    }

    fn mailers(&mut self) {
        for name in self.tables.mailers().keys().skip(1) {
            let what = "there is more than one mailer".into();
            self.fault(RowKey::Mailer(name.clone()), "name", what, "change the existing one instead");
        }
    }

    fn storage(&mut self) {
        for name in self.tables.storages().keys().skip(1) {
            let what = "there is more than one storage row".into();
            self.fault(RowKey::Storage(name.clone()), "name", what, "change the existing one instead");
        }
        if let Some(name) = self.tables.sinks().keys().nth(crate::CdrSink::MAX_ROWS) {
            let what = format!("there are more than {} sinks", crate::CdrSink::MAX_ROWS);
            self.fault(RowKey::Sink(name.clone()), "name", what, "delete one");
        }
    }

    fn webhooks(&mut self) {
        for (at, row) in self.tables.webhooks().values().enumerate() {
            let key = RowKey::Webhook(row.name.clone());
            self.refer(&key, "account", Kind::Account, row.account.as_ref());
            if row.secret.is_none() {
                let hint = "write `secret`; generate one with `echo whsec_$(openssl rand -base64 32)`";
                self.fault(key.clone(), "secret", "a new webhook needs a `secret`".into(), hint);
            }
            if at == Webhook::MAX_ROWS {
                let what = format!("there are more than {} webhooks", Webhook::MAX_ROWS);
                self.fault(key, "name", what, "delete one, or let one receiver distribute the events");
            }
        }
    }

    fn lookups(&mut self) {
        for (at, row) in self.tables.lookups().values().enumerate() {
            let key = RowKey::Lookup(row.name.clone());
            row.trunks.iter().for_each(|name| self.refer(&key, "trunks", Kind::Trunk, Some(name)));
            row.accounts.iter().for_each(|name| self.refer(&key, "accounts", Kind::Account, Some(name)));
            row.routes.iter().for_each(|name| self.callable(&key, "routes", name));
            if at == crate::Lookup::MAX_ROWS {
                self.fault(
                    key,
                    "name",
                    format!("there are more than {} lookups", crate::Lookup::MAX_ROWS),
                    "delete one",
                );
            }
        }
    }

    fn schedules(&mut self) {
        if let Some(name) = self.tables.schedules().keys().nth(crate::Schedule::MAX_ROWS) {
            let what = format!("there are more than {} schedules", crate::Schedule::MAX_ROWS);
            self.fault(RowKey::Schedule(name.clone()), "name", what, "put changes of the same time into one schedule");
        }
    }

    fn screen(&mut self, row: &Screen) {
        let key = RowKey::Screen(row.name.clone());
        for (at, entry) in row.emergency.iter().enumerate() {
            entry.trunks.iter().for_each(|trunk| self.callable(&key, "trunks", trunk));
            let before = self.tables.screens().values().take_while(|screen| screen.name != row.name);
            let mut earlier = before.flat_map(|screen| &screen.emergency).chain(&row.emergency[..at]);
            if earlier.any(|earlier| earlier.number == entry.number && earlier.country == entry.country) {
                let what = format!("emergency number {} is defined twice in the screens", entry.number);
                self.fault(key.clone(), "emergency", what, "keep one of them, with all its trunks");
            }
        }
    }
}
