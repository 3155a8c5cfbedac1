//! Finds the trunks of a customer or vendor by the name that another switch has for it.

use schema::{Name, Tables, Trunk};
use std::collections::HashMap;
use std::sync::Arc;
use unicode_normalization::UnicodeNormalization as _;

/// The trunks of each name, `external_id` and legal name, in lower case, with the rank of that kind of name. `None` if
/// several rows share it.
pub(super) struct TrunkDirectory(HashMap<String, (TrunkNameMatchRank, Option<Trunks>)>);

type Trunks = Vec<Arc<Trunk>>;

/// Whether a name has no trunks, and its kind. The lowest wins, since a customer and a vendor may have had one ID.
type TrunkNameMatchRank = (bool, u8);

fn folded(name: &str) -> String {
    name.to_lowercase().nfc().collect()
}

impl TrunkDirectory {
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
        let mut names = HashMap::new();
        for (kind, name, trunks) in entries {
            let (Some(name), rank) = (name, (trunks.is_empty(), kind)) else { continue };
            let known = names.entry(folded(name)).or_insert(((true, u8::MAX), None));
            if rank <= known.0 {
                *known = (rank, (rank < known.0).then_some(trunks));
            }
        }
        Self(names)
    }

    /// Also understands YETI's `Acme #12` and ASTPP's `Acme (4711)`.
    /// The error is the cause of a finding.
    pub(super) fn trunks(&self, name: &str) -> Result<&[Arc<Trunk>], &'static str> {
        let name = folded(name);
        let parts = name.rsplit(['#', '(']).map(|part| part.trim_end_matches(')').trim());
        let (_, trunks) = std::iter::once(&*name).chain(parts).find_map(|name| self.0.get(name)).ok_or("unknown")?;
        Some(trunks.as_deref().ok_or("ambiguous")?).filter(|trunks| !trunks.is_empty()).ok_or("no_trunk")
    }
}
