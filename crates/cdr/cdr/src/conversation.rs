//! Calls that an attended transfer or a Join has linked. The recording of each can have the parties of all.

use crate::{Cdr, Column, ERASED_PLACEHOLDER, Error, Filter, Store, scan};
use primitives::clock::Wall;
use std::collections::BTreeSet;

/// A call and all that were linked to it, directly or through others.
#[derive(Debug)]
pub struct LinkedCallGroup {
    /// Their IDs. A call in progress is included, but its own parties and links are unknown until it has a CDR.
    pub calls: BTreeSet<String>,
    /// Whether the number of a party of any of them has been erased.
    pub has_erased_party: bool,
}

impl LinkedCallGroup {
    /// Follows the links from a call.
    ///
    /// # Errors
    /// The store cannot be searched.
    pub fn of(store: &dyn Store, call: &str) -> Result<Self, Error> {
        let mut found = Self { calls: BTreeSet::from([call.to_owned()]), has_erased_party: false };
        let mut pending = vec![call.to_owned()];
        while let Some(call) = pending.pop() {
            scan::<Error>(store, Filter { call_id: Some(call.clone()), ..Filter::default() }, |row| {
                // The filter also matches SIP Call-IDs, which any caller can choose.
                if row.get(Column::CallId) == call {
                    found.has_erased_party |= row.has_erased_party();
                    pending.extend(links(row).map(str::to_owned).filter(|other| found.calls.insert(other.clone())));
                }
                Ok(())
            })?;
        }
        Ok(found)
    }
}

/// The calls whose recordings, if they have any, may hold an erased party of a call that has ended `since` then.
///
/// # Errors
/// The store cannot be searched.
pub fn erased_recordings(store: &dyn Store, since: Wall) -> Result<BTreeSet<String>, Error> {
    let (mut calls, mut followed) = (BTreeSet::new(), BTreeSet::new());
    scan::<Error>(
        store,
        Filter { number: Some(ERASED_PLACEHOLDER.to_owned()), since: Some(since), ..Filter::default() },
        |row| {
            let call = row.get(Column::CallId);
            // Only the final row has all links.
            let may_be_linked =
                links(row).next().is_some() || (!row.is_final() && !row.get(Column::Answered).is_empty());
            if row.has_erased_party() && !followed.contains(call) {
                if may_be_linked {
                    followed.extend(LinkedCallGroup::of(store, call)?.calls);
                } else if !row.get(Column::Recording).is_empty() {
                    calls.insert(call.to_owned());
                }
            }
            Ok(())
        },
    )?;
    calls.append(&mut followed);
    Ok(calls)
}

fn links(row: &Cdr) -> impl Iterator<Item = &str> {
    // Rows from before data format 12 have only this link.
    let joined = (row.get(Column::EgressTrunk) == "bridge:join").then(|| row.get(Column::CalledOut));
    row.get(Column::LinkedCalls).split_whitespace().chain(joined)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MemoryStore, Sink as _};

    #[test]
    fn erasure_follows_links_through_unrecorded_calls_but_not_through_sip_call_ids() {
        let row = |call: &str, links: &str, more: &[(Column, &str)]| {
            Cdr::default().with(&[(Column::Id, call), (Column::CallId, call), (Column::LinkedCalls, links)]).with(more)
        };
        let erased = (Column::CallerIn, ERASED_PLACEHOLDER);
        let rows = [
            row("a", "b", &[erased]),
            row("b", "a c live", &[]),
            row("c", "b", &[(Column::Recording, "/")]),
            row("d", "e", &[(Column::IngressCallId, "b")]),
            row("e", "d", &[(Column::Recording, "/")]),
            row("f", "", &[erased, (Column::EgressTrunk, "bridge:join"), (Column::CalledOut, "g")]),
            row("h", "", &[erased, (Column::Recording, "/")]),
            row("i", "", &[erased]),
        ];
        let mut store = MemoryStore::default();
        store.write(&rows).unwrap();
        assert_eq!(Vec::from_iter(erased_recordings(&store, Wall(0)).unwrap()), ["a", "b", "c", "f", "g", "h", "live"]);
        assert_eq!(["c", "e"].map(|call| LinkedCallGroup::of(&store, call).unwrap().has_erased_party), [true, false]);
    }
}
