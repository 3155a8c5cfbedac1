//! Finds the trunks of a customer or vendor by the name that another switch has for it.

use schema::{Name, Tables, Trunk};
use std::collections::HashMap;
use std::sync::Arc;

/// The trunks of each name, `external_id` and legal name, in lower case.
pub(super) struct Directory(HashMap<String, Vec<Arc<Trunk>>>);

impl Directory {
    /// Lists the trunks that `is_wanted`. An account stands for all its trunks, and a name precedes any alias.
    pub(super) fn new(tables: &Tables, is_wanted: impl Fn(&Trunk) -> bool) -> Self {
        let trunks = Vec::from_iter(tables.trunks().values().filter(|trunk| is_wanted(trunk)));
        let mut owned = HashMap::<Option<&Name>, Vec<Arc<Trunk>>>::new();
        trunks.iter().for_each(|trunk| owned.entry(trunk.account.as_ref()).or_default().push(Arc::clone(trunk)));
        let mut entries = Vec::new();
        for account in tables.accounts().values() {
            let own = owned.remove(&Some(&account.name)).unwrap_or_default();
            let names = [
                (0, Some(&account.name)),
                (2, account.external_id.as_ref()),
                (4, account.invoice.as_ref().map(|it| &it.name)),
            ];
            entries.extend(names.map(|(rank, name)| (rank, name, own.clone())));
        }
        for trunk in trunks {
            let names = [(1, Some(&trunk.name)), (3, trunk.external_id.as_ref())];
            entries.extend(names.map(|(rank, name)| (rank, name, vec![Arc::clone(trunk)])));
        }
        // The last entry of a name stays. A customer and a vendor may have had the same ID.
        entries.sort_by_key(|(rank, _, trunks)| std::cmp::Reverse((trunks.is_empty(), *rank)));
        Self(entries.into_iter().filter_map(|(_, name, trunks)| Some((name?.to_lowercase(), trunks))).collect())
    }

    /// Also understands YETI's `Acme #12` and ASTPP's `Acme (4711)`.
    pub(super) fn trunks(&self, name: &str) -> Option<&[Arc<Trunk>]> {
        let name = name.to_lowercase();
        let parts = name.rsplit(['#', '(']).map(|part| part.trim_end_matches(')').trim());
        std::iter::once(&*name).chain(parts).find_map(|name| self.0.get(name)).map(Vec::as_slice)
    }
}
