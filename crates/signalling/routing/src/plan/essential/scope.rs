//! Finds the rows whose essential calls a change can affect.
//!
//! Most DIDs lead straight to a trunk or user, and depend on no plan or price. They are reached only through what they
//! lead to, so the work does not grow with their number. A carrier that delivers DIDs affects all, so a sample is taken.

use super::wire::delivers_dids;
use crate::view::View;
use schema::tables::IndexTerm;
use schema::{Destination, Kind, Name, Row, RowKey, Tables};
use std::collections::{BTreeMap, BTreeSet};

/// The most new rows of one change that are examined.
const MAX_CHECKED_NEW_CONFIG_ROWS: usize = 10_000;
/// The most DIDs that are examined for a change of a carrier that may deliver them.
const MAX_CHECKED_CARRIER_DIDS: usize = 10_000;
/// The tables that affect the outbound calls of every customer.
const TABLES_AFFECTING_ALL_CUSTOMERS: [Kind; 8] =
    [Kind::Plan, Kind::Route, Kind::Screen, Kind::Exchange, Kind::Zone, Kind::Band, Kind::State, Kind::Ported];

/// The rows of a change that matter to essential calls.
#[derive(Debug, Default)]
pub struct EssentialCallChangedRows {
    rows: BTreeSet<RowKey>,
    added: usize,
    has_shared: bool,
}

/// Every row that has essential calls.
pub(super) fn all_rows(tables: &Tables) -> impl Iterator<Item = Row> {
    let large = [Kind::Trunk, Kind::User, Kind::Number].into_iter();
    large.flat_map(|kind| tables.list((kind, None), None, (None, None))).chain(flows(tables))
}

fn flows(tables: &Tables) -> impl Iterator<Item = Row> {
    let groups = tables.groups().values().cloned().map(Row::Group);
    groups
        .chain(tables.menus().values().cloned().map(Row::Menu))
        .chain(tables.queues().values().cloned().map(Row::Queue))
}

/// The destinations to which a row forwards calls, each once.
#[allow(clippy::wildcard_enum_match_arm, reason = "other rows forward no calls")]
pub(super) fn destinations(row: &Row) -> Vec<&Destination> {
    let all: Vec<_> = match row {
        Row::Number(did) => did.destinations().filter(|(key, _)| *key != "texts_to").collect(),
        Row::User(user) => user.destinations().collect(),
        Row::Group(group) => group.destinations().collect(),
        Row::Menu(menu) => menu.destinations().collect(),
        Row::Queue(queue) => queue.destinations().collect(),
        _ => Vec::new(),
    };
    let is_first = |at: &usize| all[..*at].iter().all(|(_, earlier)| *earlier != all[*at].1);
    (0..all.len()).filter(is_first).map(|at| all[at].1).collect()
}

/// How other rows lead to this one.
#[allow(clippy::wildcard_enum_match_arm, reason = "no other row can refuse a call")]
pub(super) fn as_destination(key: &RowKey) -> Option<Destination> {
    Some(match key.clone() {
        RowKey::Number(number) => Destination::Number(number),
        RowKey::Trunk(name) => Destination::Trunk(name),
        RowKey::User(name) => Destination::User(name),
        RowKey::Group(name) => Destination::Group(name),
        RowKey::Menu(name) => Destination::Menu(name),
        RowKey::Queue(name) => Destination::Queue(name),
        _ => return None,
    })
}

impl EssentialCallChangedRows {
    /// Notes a row that is added, changed or deleted.
    pub fn add(&mut self, key: &RowKey, is_added: bool) {
        self.has_shared |= TABLES_AFFECTING_ALL_CUSTOMERS.contains(&key.kind());
        if let RowKey::Rate { deck, .. } | RowKey::Deck(deck) = key {
            self.rows.insert(RowKey::Deck(deck.clone()));
        } else if matches!(key, RowKey::Account(_) | RowKey::Screen(_)) || as_destination(key).is_some() {
            self.added += usize::from(is_added);
            self.rows.extend((!is_added || self.added <= MAX_CHECKED_NEW_CONFIG_ROWS).then(|| key.clone()));
        }
    }

    pub(super) fn has_trunk(&self, name: &Name) -> bool {
        self.rows.contains(&RowKey::Trunk(name.clone()))
    }

    /// Whether the change can affect no call.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty() && !self.has_shared
    }

    pub(super) fn affected(&self, [before, after]: [&View; 2]) -> BTreeSet<RowKey> {
        let (rows, followed, pending, callers) = Default::default();
        let mut search = EssentialCallImpactSearch {
            before,
            after,
            rows,
            followed,
            pending,
            callers,
            has_all_callers: self.has_shared,
            has_all_dids: false,
        };
        self.rows.iter().for_each(|key| search.changed(key));
        search.add_callers();
        search.follow_back();
        if search.has_all_dids {
            let numbers = after.tables().numbers();
            let step = numbers.len().div_ceil(MAX_CHECKED_CARRIER_DIDS).max(1);
            search.rows.extend(numbers.keys().step_by(step).copied().map(RowKey::Number));
        }
        search.rows
    }
}

struct EssentialCallImpactSearch<'v> {
    before: &'v View,
    after: &'v View,
    /// The result.
    rows: BTreeSet<RowKey>,
    /// The rows that may treat a call to them differently, and those of them whose predecessors are still to be added.
    /// An account stands for everything that it owns.
    followed: BTreeSet<RowKey>,
    pending: Vec<RowKey>,
    /// The accounts whose outbound calls may be treated differently, unless that holds for all.
    callers: BTreeSet<Name>,
    has_all_callers: bool,
    /// Whether a carrier that may deliver any DID has changed.
    has_all_dids: bool,
}

impl EssentialCallImpactSearch<'_> {
    fn follow(&mut self, key: RowKey) {
        if self.followed.insert(key.clone()) {
            self.rows.insert(key.clone());
            self.pending.push(key);
        }
    }

    #[allow(clippy::wildcard_enum_match_arm, reason = "all other rows are destinations")]
    fn changed(&mut self, key: &RowKey) {
        let (views, tables) = ([self.before, self.after], self.after.tables());
        match key {
            RowKey::Account(name) => {
                self.callers.insert(name.clone());
                for view in views {
                    let mut trunks = view.tables().trunks().find(IndexTerm::Account(name));
                    self.has_all_dids |= trunks.any(|trunk| delivers_dids(view, trunk));
                }
                let [was, is] = views.map(|view| view.account(name).map(|it| (it.suspended, &it.divert, it.country())));
                if was != is {
                    self.follow(key.clone());
                    self.has_all_callers = self.has_all_callers
                        || tables.trunks().find(IndexTerm::Account(name)).any(|it| is_carrier(tables, &it.name));
                }
            }
            RowKey::Trunk(name) => {
                let [was, is] = views.map(|view| view.trunk(name));
                self.callers.extend([was, is].into_iter().filter_map(|trunk| trunk?.account.clone()));
                self.rows.insert(key.clone());
                // Nearly every column of a trunk can make a call to it or from it fail.
                self.follow(key.clone());
                let [delivered, delivers] =
                    views.map(|view| view.trunk(name).is_some_and(|it| delivers_dids(view, it)));
                self.has_all_dids |= delivered || delivers;
                self.has_all_callers = self.has_all_callers || delivered || delivers || is_carrier(tables, name);
                // It may now be taken for another trunk at its address.
                let sources = [was, is].into_iter().flat_map(|trunk| trunk?.ingress.as_ref()).flat_map(|it| &it.from);
                for other in Vec::from_iter(sources.flat_map(|block| self.before.trunks_from(block.network()))) {
                    self.rows.insert(RowKey::Trunk(other.name.clone()));
                    self.has_all_dids |= delivers_dids(self.before, other);
                }
            }
            RowKey::Deck(name) => self.repriced(name),
            RowKey::Screen(name) => {
                let [was, is] =
                    views.map(|view| view.tables().screens().get(name).map_or(&[][..], |it| &it.block_called));
                if was != is {
                    let blocked =
                        tables.numbers().keys().filter(|did| self.after.screening().blocks_called(did.digits()));
                    self.rows.extend(blocked.copied().map(RowKey::Number));
                }
            }
            _ => {
                for row in views.iter().filter_map(|view| view.tables().get(key)) {
                    // A DID also sets the terms on which its groups and users forward calls.
                    self.callers.extend(row.account().cloned());
                    self.has_all_callers |= matches!(&row, Row::Number(did) if did.open_length);
                }
                self.follow(key.clone());
            }
        }
    }

    fn repriced(&mut self, deck: &Name) {
        let (tables, deck) = (self.after.tables(), Some(deck));
        self.has_all_callers |= tables.decks().values().any(|it| it.head.base.as_ref() == deck);
        self.callers
            .extend(tables.accounts().values().filter(|it| it.sell_deck.as_ref() == deck).map(|it| it.name.clone()));
        for trunk in tables.trunks().values() {
            self.has_all_callers |= trunk.egress.as_ref().is_some_and(|egress| egress.buy_deck.as_ref() == deck);
            self.callers.extend(trunk.account.clone().filter(|_| trunk.sell_deck() == deck));
        }
    }

    /// Adds the rows that place or forward the calls of `callers`.
    fn add_callers(&mut self) {
        let (tables, mut callers) = (self.after.tables(), std::mem::take(&mut self.callers));
        let mut users = Vec::new();
        if self.has_all_callers {
            callers.extend(tables.accounts().keys().cloned());
            users.extend(tables.users().values().filter(|user| user.account.is_none()));
        }
        // A row without an account belongs to what it leads to, or to what leads to it.
        callers.insert(Name::default());
        for account in &callers {
            self.rows
                .extend(tables.trunks().find(IndexTerm::Account(account)).map(|it| RowKey::Trunk(it.name.clone())));
            users.extend(tables.users().find(IndexTerm::Account(account)));
            tables.numbers().find(IndexTerm::Forwards(account)).for_each(|did| self.follow(RowKey::Number(did.number)));
            if self.after.account(account).is_some_and(|it| it.divert.is_some()) {
                self.follow(RowKey::Account(account.clone()));
            }
        }
        for user in users {
            let key = RowKey::User(user.name.clone());
            if user.forwarding.is_some() { self.follow(key) } else { self.rows.extend([key]) }
        }
        let own = flows(tables).filter(|row| row.account().is_none_or(|account| callers.contains(account)));
        own.for_each(|row| self.follow(row.key()));
    }

    /// Adds the rows that lead to the followed ones, directly or not.
    fn follow_back(&mut self) {
        let (tables, mut leading_flows) = (self.after.tables(), BTreeMap::<String, Vec<RowKey>>::new());
        for flow in flows(tables) {
            let owner = flow.account().map(ToString::to_string);
            for name in destinations(&flow).into_iter().map(ToString::to_string).chain(owner) {
                leading_flows.entry(name).or_default().push(flow.key());
            }
        }
        while let Some(key) = self.pending.pop() {
            let to = as_destination(&key);
            let (term, name) = match (&key, &to) {
                (RowKey::Account(name), _) => (IndexTerm::Account(name), name.to_string()),
                (_, Some(to)) => (IndexTerm::LeadsTo(to), to.to_string()),
                _ => continue,
            };
            let dids = tables.numbers().find(term).map(|it| RowKey::Number(it.number));
            let users = tables.users().find(term).map(|it| RowKey::User(it.name.clone()));
            let trunks = tables.trunks().find(term).map(|it| RowKey::Trunk(it.name.clone()));
            let accounts = tables.accounts().find(term).map(|it| RowKey::Account(it.name.clone()));
            let flows = leading_flows.remove(&name).unwrap_or_default();
            dids.chain(users).chain(trunks).chain(accounts).chain(flows).for_each(|key| self.follow(key));
        }
    }
}

/// Whether a route or an emergency number uses a trunk.
fn is_carrier(tables: &Tables, trunk: &Name) -> bool {
    let mut emergency = tables.screens().values().flat_map(|screen| &screen.emergency);
    let mut routes =
        tables.plans().values().flat_map(|plan| plan.routes().iter()).flat_map(|(_, routes)| routes.iter());
    emergency.any(|entry| entry.trunks.contains(trunk))
        || routes.any(|route| route.trunks.iter().any(|it| it.trunk == *trunk))
}
