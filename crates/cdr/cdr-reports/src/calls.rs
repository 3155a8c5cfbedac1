//! Reads CDR rows call by call, for the figures that sums of rows cannot give.

use cdr::{Cdr, Column, Error, Filter, Store, scan};
use std::collections::{BTreeMap, VecDeque};

/// The most calls that one report reads.
const MAX_SCANNED_CALLS: usize = 1_000_000;
/// How long after a call's final row others may end, such as the cancelled legs of a ring group.
const LATE_ROW_WINDOW_MS: u64 = 60_000;

/// Folds the matching rows of each call with `add`, and passes the result to `finish`.
pub(crate) fn fold<T: Default>(
    store: &dyn Store,
    filter: Filter,
    add: impl Fn(&mut T, &Cdr),
    mut finish: impl FnMut(T),
) -> Result<(), Error> {
    let (mut calls, mut ended, mut finished) = (BTreeMap::<String, T>::new(), VecDeque::<(u64, String)>::new(), 0);
    scan(store, filter, |row| {
        let (id, now) = (row.get(Column::CallId), row.ended().0);
        let due = ended.partition_point(|(at, _)| at + LATE_ROW_WINDOW_MS < now);
        ended.drain(..due).filter_map(|(_, id)| calls.remove(&id)).for_each(&mut finish);
        finished += due;
        if !row.is_charge_only() {
            add(calls.entry(id.to_owned()).or_default(), row);
        }
        ended.extend(row.is_final().then(|| (now, id.to_owned())));
        if finished + calls.len() > MAX_SCANNED_CALLS {
            return Err(Error::Invalid(format!("more than {MAX_SCANNED_CALLS} calls; shorten the range")));
        }
        Ok(())
    })?;
    calls.into_values().for_each(finish);
    Ok(())
}
