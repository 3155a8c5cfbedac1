//! Finds the rows that a change can have made invalid, so that changing one row does not check a million.

use crate::change::RowDiff;
use crate::digits::E164;
use crate::row::{Kind, Row, RowKey};
use crate::rows::{Destination, MAX_FORWARD_CHAIN, Name};
use crate::tables::{IndexTerm, Tables};
use std::collections::BTreeSet;

/// Number of changed rows above which all rows are checked.
const FULL_VALIDATION_MIN_CHANGED_ROWS: usize = 10_000;

/// The rows to check in the large tables. Rows of other tables are always checked.
#[derive(Debug, Default)]
pub(super) struct RowsToRevalidate {
    pub(super) accounts: BTreeSet<Name>,
    pub(super) users: BTreeSet<Name>,
    pub(super) numbers: BTreeSet<E164>,
    pub(super) plans: BTreeSet<Name>,
    /// Whether to check the trunks. They are checked against each other, so either all are checked or none.
    pub(super) trunks: bool,
}

impl RowsToRevalidate {
    /// The rows that the change from `before` to `after` may have made invalid; `None` if all rows must be checked.
    pub(super) fn of(before: &Tables, after: &Tables) -> Option<Self> {
        let (mut focus, mut count) = (Some(Self::default()), 0);
        before.steps(after, |step| {
            count += 1;
            let key = match &step {
                RowDiff::Added(row) | RowDiff::Changed(row) => row.key(),
                RowDiff::Gone(key, _) => key.clone(),
            };
            if count > FULL_VALIDATION_MIN_CHANGED_ROWS
                || focus.as_mut().is_some_and(|focus| !focus.add(before, after, &key, step.row()))
            {
                focus = None;
            }
        });
        focus
    }

    /// Adds the rows affected by one row's change; returns `false` if that could be any row.
    fn add(&mut self, before: &Tables, after: &Tables, key: &RowKey, now: Option<&Row>) -> bool {
        if matches!(key.kind(), Kind::Account | Kind::Deck | Kind::Product)
            && let (Some(was), Some(now)) = (before.get(key), now)
            && reseller_of(&was) != reseller_of(now)
        {
            return false;
        }
        if let RowKey::Account(name) = key {
            self.account(before, after, name);
        } else if let RowKey::User(name) = key {
            self.users.insert(name.clone());
            // A new name may be a trunk's digest user name.
            self.trunks |= !before.users().contains_key(name);
            let user = after.users().get(name);
            if let Some(account) = user.and_then(|user| user.extension.as_ref().and(user.account.as_ref())) {
                self.users.extend(after.users().find(IndexTerm::Account(account)).map(|user| user.name.clone()));
            }
            if user.is_none_or(|user| user.voicemail.is_none()) {
                self.leading_to(after, &Destination::Voicemail(name.clone()));
            }
            if user.is_none() {
                self.leading_to(after, &Destination::User(name.clone()));
            }
        } else if let RowKey::Trunk(name) = key {
            self.trunks = true;
            let takes_calls = |tables: &Tables| tables.trunks().get(name).is_some_and(|trunk| trunk.takes_calls());
            if takes_calls(before) && !takes_calls(after) {
                self.leading_to(after, &Destination::Trunk(name.clone()));
                self.plans.extend(after.plans().keys().cloned());
            }
            let has_gateways = |tables: &Tables| tables.trunks().get(name).is_some_and(|trunk| trunk.has_gateways());
            if has_gateways(before) && !has_gateways(after) {
                self.users.extend(after.users().find(IndexTerm::Recorder(name)).map(|row| row.name.clone()));
                self.numbers.extend(after.numbers().find(IndexTerm::Recorder(name)).map(|row| row.number));
            }
        } else if let RowKey::Number(number) = key {
            self.forwarders(after, *number);
            if let Some(row) = after.did(*number).filter(|row| !row.in_service()) {
                self.users.extend(after.users().find(IndexTerm::Caller(*number)).map(|user| user.name.clone()));
                self.trunks |= after.trunks().find(IndexTerm::Caller(*number)).next().is_some();
                // The caller IDs within a block are not indexed under its number.
                return !row.open_length;
            }
        } else if let Some(account) = now.filter(|row| row.extension().is_some()).and_then(Row::account) {
            self.users.extend(after.users().find(IndexTerm::Account(account)).map(|user| user.name.clone()));
        } else if let (RowKey::Group(name), None) = (key, now) {
            self.leading_to(after, &Destination::Group(name.clone()));
        } else if let (RowKey::Menu(name), None) = (key, now) {
            self.leading_to(after, &Destination::Menu(name.clone()));
        } else if let (RowKey::Queue(name), None) = (key, now) {
            self.leading_to(after, &Destination::Queue(name.clone()));
        } else if let (RowKey::Room(name), None) = (key, now) {
            self.leading_to(after, &Destination::Room(name.clone()));
        } else if let (RowKey::Announcement(name), None) = (key, now) {
            self.playing(after, name);
        } else if let RowKey::Route { plan, .. } = key {
            self.plans.insert(plan.clone());
        } else {
            // Nothing refers to a rate, ported or DNO number, schedule or port order. Emergency numbers may collide
            // with any extension, and a state's prefixes with those of any other.
            return matches!(key.kind(), Kind::Rate | Kind::Ported | Kind::Dno | Kind::Schedule | Kind::Port)
                || (now.is_some() && !matches!(key.kind(), Kind::Screen | Kind::State));
        }
        true
    }

    fn account(&mut self, before: &Tables, after: &Tables, name: &Name) {
        self.accounts.insert(name.clone());
        let (Some(was), now) = (before.accounts().get(name), after.accounts().get(name)) else { return };
        if now.is_none_or(|now| (&now.numbering, &now.domain, &now.realm) != (&was.numbering, &was.domain, &was.realm))
        {
            self.users.extend(after.users().find(IndexTerm::Account(name)).map(|user| user.name.clone()));
            self.trunks |= after.trunks().find(IndexTerm::Account(name)).next().is_some();
        }
        if now.is_none() {
            self.numbers.extend(after.numbers().find(IndexTerm::Account(name)).map(|row| row.number));
            let is_customer = |row: &crate::Invoicing| row.seller.as_ref() == Some(name);
            let customers = after.accounts().values().filter(|row| row.invoice.as_deref().is_some_and(is_customer));
            self.accounts.extend(customers.chain(after.customers_of(name)).map(|row| row.name.clone()));
        }
    }

    /// Adds the rows that may play an announcement.
    fn playing(&mut self, after: &Tables, name: &Name) {
        self.leading_to(after, &Destination::Announcement(name.clone()));
        self.numbers.extend(after.numbers().find(IndexTerm::Notice(name)).map(|row| row.number));
        self.users.extend(after.users().find(IndexTerm::Notice(name)).map(|row| row.name.clone()));
        self.trunks |= after.trunks().find(IndexTerm::Notice(name)).next().is_some();
        let accounts = after.accounts().values().filter(|row| row.announcements.is_some());
        self.accounts.extend(accounts.map(|row| row.name.clone()));
    }

    fn leading_to(&mut self, after: &Tables, to: &Destination) {
        self.numbers.extend(after.numbers().find(IndexTerm::LeadsTo(to)).map(|row| row.number));
        self.users.extend(after.users().find(IndexTerm::LeadsTo(to)).map(|row| row.name.clone()));
        self.accounts.extend(after.accounts().find(IndexTerm::LeadsTo(to)).map(|row| row.name.clone()));
    }

    /// Adds a DID and those that forward to it, whose chains may have become too long.
    fn forwarders(&mut self, after: &Tables, number: E164) {
        let mut level = vec![number];
        for _ in 0..=MAX_FORWARD_CHAIN {
            self.numbers.extend(&level);
            let forwarding = |number| {
                let to = Destination::Number(number);
                let rows = after.numbers().find(IndexTerm::LeadsTo(&to));
                rows.filter(|row| row.to == to).map(|row| row.number).collect::<Vec<_>>()
            };
            level = level.into_iter().flat_map(forwarding).collect();
        }
    }
}

/// The reseller of an account, or the one that owns a deck or product.
fn reseller_of(row: &Row) -> Option<&Name> {
    if let Row::Account(account) = row { account.parent.as_ref() } else { row.account() }
}
