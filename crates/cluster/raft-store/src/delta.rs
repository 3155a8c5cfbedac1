//! Row-by-row diffs between two states of the tables, in both directions.

use crate::TableStoreError;
use crate::priority::give_way;
use schema::{Change, Row, RowDiff, RowKey, Tables};
use std::collections::{BTreeMap, BTreeSet};

/// A callback that receives each step of a diff. Returning an error stops the iteration.
pub(crate) type DiffCallback<'t> = &'t mut dyn FnMut(&RowDiff) -> Result<(), TableStoreError>;

/// The difference between two states of the tables, as a series of steps that each change one row. The step for a
/// routing plan or rate deck comes before the steps for its routes or rates; otherwise the order does not matter.
pub(crate) trait TablesDiff {
    /// Emits the steps from the earlier state to the later one.
    fn there(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError>;
    /// Emits the steps from the later state to the earlier one.
    fn back(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError>;
}

/// A diff computed by walking both states, without holding all its rows at once.
#[derive(Debug)]
pub(crate) struct ComputedDiff<'t>(pub(crate) &'t Tables, pub(crate) &'t Tables);

impl TablesDiff for ComputedDiff<'_> {
    fn there(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError> {
        walk(self.0, self.1, take)
    }

    fn back(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError> {
        walk(self.1, self.0, take)
    }
}

fn walk(from: &Tables, to: &Tables, take: DiffCallback<'_>) -> Result<(), TableStoreError> {
    let mut taken = Ok(());
    from.steps(to, |step| {
        give_way();
        if taken.is_ok() {
            taken = take(&step);
        }
    });
    taken
}

/// A diff recorded while applying a change. Its cost depends on the rows changed, not on the size of the tables.
#[derive(Debug, Default)]
pub(crate) struct RecordedDiff {
    there: Vec<RowDiff>,
    back: Vec<RowDiff>,
}

impl TablesDiff for RecordedDiff {
    fn there(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError> {
        self.there.iter().try_for_each(take)
    }

    fn back(&self, take: DiffCallback<'_>) -> Result<(), TableStoreError> {
        self.back.iter().try_for_each(take)
    }
}

impl RecordedDiff {
    /// Whether the change left all rows as they were.
    pub(crate) const fn is_empty(&self) -> bool {
        self.there.is_empty()
    }

    pub(crate) fn counts(&self) -> ChangedRowCounts {
        let mut counts = ChangedRowCounts::default();
        self.there.iter().for_each(|step| counts.add(step));
        counts
    }

    /// The added or modified rows.
    pub(crate) fn rows(&self) -> impl Iterator<Item = &Row> {
        self.there.iter().filter_map(RowDiff::row)
    }

    /// The change without its no-ops.
    pub(crate) fn into_change(self) -> Change {
        change(self.there)
    }

    /// The inverse change.
    #[cfg(test)]
    pub(crate) fn into_inverse(self) -> Change {
        change(self.back)
    }
}

fn change(steps: Vec<RowDiff>) -> Change {
    let mut change = Change::default();
    for step in steps {
        match step {
            RowDiff::Added(row) | RowDiff::Changed(row) => change.put.push(row),
            RowDiff::Gone(key, _) => change.delete.push(key),
        }
    }
    change
}

/// How many rows a change changes.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct ChangedRowCounts {
    pub(crate) added: u64,
    pub(crate) changed: u64,
    pub(crate) deleted: u64,
}

impl ChangedRowCounts {
    pub(crate) const fn add(&mut self, step: &RowDiff) {
        match step {
            RowDiff::Added(_) => self.added += 1,
            RowDiff::Changed(_) => self.changed += 1,
            RowDiff::Gone(_, with_it) => self.deleted += 1 + *with_it,
        }
    }

    pub(crate) const fn is_none(self) -> bool {
        self.added + self.changed + self.deleted == 0
    }
}

/// Applies a change without validation and returns the diff.
pub(crate) fn make(tables: &mut Tables, change: &Change) -> RecordedDiff {
    let keys = touched(tables, change);
    // Boxed, since for a million new rows all of these are `None`.
    let before: Vec<Option<Box<Row>>> = keys
        .iter()
        .map(|key| {
            give_way();
            tables.get(key).map(Box::new)
        })
        .collect();
    tables.apply_unchecked(change);
    let mut delta = RecordedDiff::default();
    // Large changes mostly add rows. Unused capacity takes no physical memory.
    delta.there.reserve(change.put.len());
    delta.back.reserve(change.put.len());
    for (key, was) in keys.into_iter().zip(before) {
        give_way();
        match (was.map(|row| *row), tables.get(&key)) {
            (None, None) => {}
            (None, Some(row)) => {
                delta.there.push(RowDiff::Added(row));
                delta.back.push(RowDiff::Gone(key, 0));
            }
            (Some(was), None) => {
                delta.there.push(RowDiff::Gone(key, 0));
                delta.back.push(RowDiff::Added(was));
            }
            (Some(was), Some(row)) => {
                if was != row {
                    delta.there.push(RowDiff::Changed(row));
                    delta.back.push(RowDiff::Changed(was));
                }
            }
        }
    }
    without_bodies(&mut delta.there);
    without_bodies(&mut delta.back);
    delta
}

/// The keys of all rows that a change affects: those that it lists, plus the routes and rates of the plans and decks
/// that it deletes.
fn touched(tables: &Tables, change: &Change) -> BTreeSet<RowKey> {
    let mut keys: BTreeSet<RowKey> = change.put.iter().map(Row::key).collect();
    for key in &change.delete {
        if let RowKey::Plan(name) = key {
            keys.extend(tables.plans().get(name).into_iter().flat_map(|plan| plan.rows()).map(|row| row.key()));
        } else if let RowKey::Deck(name) = key {
            keys.extend(tables.decks().get(name).into_iter().flat_map(|deck| deck.rows()).map(|row| row.key()));
        }
        keys.insert(key.clone());
    }
    keys
}

/// Removes the steps that delete the routes of a deleted plan or the rates of a deleted deck. Deleting the plan or deck
/// implies them, so they are counted with it instead of listed.
fn without_bodies(steps: &mut Vec<RowDiff>) {
    let gone = |step: &RowDiff| if let RowDiff::Gone(key, _) = step { Some(key.clone()) } else { None };
    let owns = |key: &RowKey| matches!(key, RowKey::Plan(_) | RowKey::Deck(_));
    let mut owners: BTreeMap<RowKey, u64> = steps.iter().filter_map(gone).filter(owns).map(|key| (key, 0)).collect();
    if owners.is_empty() {
        return;
    }
    steps.retain(|step| {
        let RowDiff::Gone(key, _) = step else { return true };
        let Some(count) = owner(key).and_then(|owner| owners.get_mut(&owner)) else { return true };
        *count += 1;
        false
    });
    for step in steps {
        if let RowDiff::Gone(key, with_it) = step
            && let Some(count) = owners.get(&*key)
        {
            *with_it = *count;
        }
    }
}

/// The parent key: a route's plan or a rate's deck.
pub(crate) fn owner(key: &RowKey) -> Option<RowKey> {
    if let RowKey::Route { plan, .. } = key {
        Some(RowKey::Plan(plan.clone()))
    } else if let RowKey::Rate { deck, .. } = key {
        Some(RowKey::Deck(deck.clone()))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schema::Document;

    fn rows(text: &str) -> Vec<Row> {
        let document = Document::parse(&[("tables.toml".into(), text.to_owned())]).expect("it reads");
        document.rows().cloned().collect()
    }

    fn steps(difference: &dyn TablesDiff) -> [Change; 2] {
        let (mut there, mut back) = (Vec::new(), Vec::new());
        let mut collect = |step: &RowDiff| {
            there.push(step.clone());
            Ok(())
        };
        difference.there(&mut collect).expect("nothing fails");
        difference
            .back(&mut |step| {
                back.push(step.clone());
                Ok(())
            })
            .expect("nothing fails");
        [there, back].map(change)
    }

    #[test]
    fn recorded_and_computed_diffs_are_equal() {
        let plan =
            |prefix: &str| format!("[[plan]]\nname = \"p\"\n[[plan.route]]\nprefix = \"{prefix}\"\ntrunks = [\"t\"]\n");
        let account = "[[account]]\nname = \"a\"\ncurrency = \"EUR\"\n";
        let mut tables = Tables::default();
        let changes = [
            Change { put: rows(&(plan("44") + account)), delete: Vec::new() },
            Change { put: rows(&plan("49")), delete: vec![RowKey::Account("a".into())] },
            Change { put: rows(&plan("49")), delete: Vec::new() },
            Change { put: Vec::new(), delete: vec![RowKey::Plan("p".into())] },
        ];
        let mut counted = Vec::new();
        for change in changes {
            let before = tables.clone();
            let delta = make(&mut tables, &change);
            let [there, back] = steps(&delta);
            let [there_again, back_again] = steps(&ComputedDiff(&before, &tables));
            assert_eq!((&there.put, &back.put), (&there_again.put, &back_again.put));
            let sorted = |mut keys: Vec<RowKey>| {
                keys.sort();
                keys
            };
            assert_eq!(sorted(there.delete), sorted(there_again.delete));
            assert_eq!(sorted(back.delete), sorted(back_again.delete));
            let ChangedRowCounts { added, changed, deleted } = delta.counts();
            counted.push((added, changed, deleted));
        }
        assert_eq!(counted, [(3, 0, 0), (1, 0, 1), (0, 0, 0), (0, 0, 3)]);
        assert!(tables.is_empty());
    }
}
