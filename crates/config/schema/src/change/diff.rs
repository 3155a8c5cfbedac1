//! Computes the difference between two revisions of the tables.

use super::Change;
use crate::digits::Prefix;
use crate::row::{Row, RowKey};
use crate::rows::Name;
use crate::tables::{DeckRows, IndexedTable, PlanRows, Rates, RouteVariant, Tables};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One row that differs between two revisions of the tables.
#[derive(Clone, PartialEq, Debug)]
pub enum RowDiff {
    /// A new row.
    Added(Row),
    /// A row that replaces another with the same key.
    Changed(Row),
    /// A deleted row, with the number of routes or rates deleted along with it.
    Gone(RowKey, u64),
}

impl RowDiff {
    /// The resulting row; `None` if it was deleted.
    #[must_use]
    pub const fn row(&self) -> Option<&Row> {
        match self {
            Self::Added(row) | Self::Changed(row) => Some(row),
            Self::Gone(..) => None,
        }
    }
}

/// A callback that receives the differing rows one by one.
type DiffSink<'t> = &'t mut dyn FnMut(RowDiff);

impl Tables {
    /// The change from these tables to `after`. Data shared by pointer is skipped, so an untouched plan of a million
    /// routes costs nothing, and neither do the untouched chunks of a deck of a million rates.
    #[must_use]
    pub fn diff(&self, after: &Self) -> Change {
        let mut change = Change::default();
        self.steps(after, |step| match step {
            RowDiff::Added(row) | RowDiff::Changed(row) => change.put.push(row),
            RowDiff::Gone(key, _) => change.delete.push(key),
        });
        change
    }

    /// Like [`Tables::diff`], but streams the rows, so that a change of millions is never held in memory. The head of a
    /// plan or deck comes before its routes or rates; otherwise the steps are independent.
    pub fn steps(&self, after: &Self, mut take: impl FnMut(RowDiff)) {
        let take: DiffSink<'_> = &mut |step| {
            memory_budget::check();
            take(step);
        };
        diff_table(self.accounts(), after.accounts(), take, Row::Account, RowKey::Account);
        diff_decks(self, after, take);
        diff_plans(self, after, take);
        diff_table(self.trunks(), after.trunks(), take, Row::Trunk, RowKey::Trunk);
        diff_table(self.numbers(), after.numbers(), take, Row::Number, RowKey::Number);
        diff_table(self.users(), after.users(), take, Row::User, RowKey::User);
        self.ported().differences(after.ported(), |was, new| match (was, new) {
            (None, Some(row)) => take(RowDiff::Added(Row::Ported(row))),
            (Some(_), Some(row)) => take(RowDiff::Changed(Row::Ported(row))),
            (Some(was), None) => take(RowDiff::Gone(RowKey::Ported(was.number), 0)),
            (None, None) => {}
        });
        self.dno().differences(after.dno(), |number, is_added| {
            take(if is_added { RowDiff::Added(Row::Dno(number)) } else { RowDiff::Gone(RowKey::Dno(number), 0) });
        });
        diff_named(self.screens(), after.screens(), take, Row::Screen, RowKey::Screen);
        self.diff_small_tables(after, take);
        walk(self.exchange_rows(), after.exchange_rows(), |was, new| {
            take(match new {
                Ok((_, row)) => put(was.is_some(), Row::Exchange(*row)),
                Err(&(from, to, since)) => RowDiff::Gone(RowKey::Exchange { from, to, since }, 0),
            });
        });
    }
}

/// A new value, or the key of a deleted one.
type ChangedEntry<'m, K, V> = Result<(&'m K, &'m V), &'m K>;

fn step<K: Clone, V>(
    take: DiffSink<'_>,
    was: Option<&Arc<V>>,
    new: ChangedEntry<'_, K, Arc<V>>,
    row: fn(Arc<V>) -> Row,
    key: fn(K) -> RowKey,
) {
    take(match new {
        Ok((_, value)) => put(was.is_some(), row(value.clone())),
        Err(gone) => RowDiff::Gone(key(gone.clone()), 0),
    });
}

/// Reports the differences in a small table whose rows have names.
pub(crate) fn diff_named<V: PartialEq>(
    before: &BTreeMap<Name, Arc<V>>,
    after: &BTreeMap<Name, Arc<V>>,
    take: DiffSink<'_>,
    row: fn(Arc<V>) -> Row,
    key: fn(Name) -> RowKey,
) {
    walk(before, after, |was, new| step(take, was, new, row, key));
}

fn diff_table<K: Ord + Clone, V: PartialEq>(
    before: &IndexedTable<K, V>,
    after: &IndexedTable<K, V>,
    take: DiffSink<'_>,
    row: fn(Arc<V>) -> Row,
    key: fn(K) -> RowKey,
) {
    before.differences(after, |at, was, now| step(take, was, now.map(|now| (at, now)).ok_or(at), row, key));
}

const fn put(was_there: bool, row: Row) -> RowDiff {
    if was_there { RowDiff::Changed(row) } else { RowDiff::Added(row) }
}

/// Walks two maps in parallel and reports each difference: the old value if any, and the new value or the deleted key.
fn walk<'m, K: Ord, V: PartialEq>(
    before: &'m BTreeMap<K, V>,
    after: &'m BTreeMap<K, V>,
    mut differs: impl FnMut(Option<&'m V>, ChangedEntry<'m, K, V>),
) {
    if std::ptr::eq(before, after) {
        return;
    }
    let (mut old, mut new) = (before.iter().peekable(), after.iter().peekable());
    loop {
        let order = match (old.peek(), new.peek()) {
            (None, None) => return,
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((a, _)), Some((b, _))) => a.cmp(b),
        };
        match order {
            Ordering::Less => old.next().into_iter().for_each(|(key, value)| differs(Some(value), Err(key))),
            Ordering::Greater => new.next().into_iter().for_each(|entry| differs(None, Ok(entry))),
            Ordering::Equal => {
                if let (Some((_, was)), Some(entry)) = (old.next(), new.next())
                    && was != entry.1
                {
                    differs(Some(was), Ok(entry));
                }
            }
        }
    }
}

fn diff_decks(before: &Tables, after: &Tables, take: DiffSink<'_>) {
    walk_bodies(before.decks(), after.decks(), |was: Option<&Arc<DeckRows>>, new| match new {
        Err(name) => take(RowDiff::Gone(RowKey::Deck(name.clone()), was.map_or(0, |was| was.len() as u64))),
        Ok((name, deck)) => {
            if was.is_none_or(|was| was.head != deck.head) {
                take(put(was.is_some(), Row::Deck(deck.head.clone())));
            }
            let none = Rates::default();
            was.map_or(&none, |was| was.body()).differences(deck.body(), |was, new| match (was, new) {
                (was, Some(price)) => take(put(was.is_some(), Row::Rate(price.of_deck(name).into()))),
                (Some(was), None) => take(RowDiff::Gone(was.key(name), 0)),
                (None, None) => {}
            });
        }
    });
}

fn diff_plans(before: &Tables, after: &Tables, take: DiffSink<'_>) {
    walk_bodies(before.plans(), after.plans(), |was: Option<&Arc<PlanRows>>, new| match new {
        Err(name) => take(RowDiff::Gone(RowKey::Plan(name.clone()), was.map_or(0, |was| was.iter().count() as u64))),
        Ok((_, plan)) => {
            if was.is_none_or(|was| was.head() != plan.head()) {
                take(put(was.is_some(), Row::Plan(plan.head().clone())));
            }
            let none = BTreeMap::new();
            walk(was.map_or(&none, |was| was.routes()), plan.routes(), |was, new| match new {
                Ok((prefix, openings)) => diff_openings(was, *prefix, openings, plan, take),
                Err(prefix) => {
                    for opening in was.into_iter().flat_map(|was| was.iter()) {
                        take(RowDiff::Gone(opening.key(&plan.head().name, *prefix), 0));
                    }
                }
            });
        }
    });
}

/// Like [`walk`], but skips values that are shared by pointer.
fn walk_bodies<'m, V: PartialEq>(
    before: &'m BTreeMap<Name, Arc<V>>,
    after: &'m BTreeMap<Name, Arc<V>>,
    mut differs: impl FnMut(Option<&'m Arc<V>>, ChangedEntry<'m, Name, Arc<V>>),
) {
    for (name, new) in after {
        let old = before.get(name);
        if !old.is_some_and(|old| Arc::ptr_eq(old, new)) {
            differs(old, Ok((name, new)));
        }
    }
    for (name, old) in before.iter().filter(|(name, _)| !after.contains_key(*name)) {
        differs(Some(old), Err(name));
    }
}

fn diff_openings(
    was: Option<&Arc<[RouteVariant]>>,
    prefix: Prefix,
    openings: &[RouteVariant],
    plan: &PlanRows,
    take: DiffSink<'_>,
) {
    let was: &[RouteVariant] = was.map_or(&[], |was| was);
    for opening in openings.iter().filter(|opening| !was.contains(opening)) {
        let was_there = was.iter().any(|was| was.variant() == opening.variant());
        if let Some(route) = plan.route(prefix, opening.variant()) {
            take(put(was_there, Row::Route(route)));
        }
    }
    for opening in was.iter().filter(|was| !openings.iter().any(|opening| opening.variant() == was.variant())) {
        take(RowDiff::Gone(opening.key(&plan.head().name, prefix), 0));
    }
}
