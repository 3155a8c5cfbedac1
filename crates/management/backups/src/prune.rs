//! Deletes the oldest backups of a series, and the chunks that only they need.

use crate::chunks::is_chunk;
use crate::destination::Destination;
use crate::manifest::{Day, Manifest};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Keeps the last `keep` backups of a series. It must not run while a backup of that series is made.
///
/// # Errors
/// The destination has failed, or a kept backup is unreadable, so that it is unknown which chunks it needs.
pub fn prune(destination: &Destination, series: &str, keep: usize) -> io::Result<()> {
    let ids = Manifest::ids(destination, Some(series))?;
    let (dropped, kept) = ids.split_at(ids.len().saturating_sub(keep.max(1)));
    if dropped.is_empty() {
        return Ok(());
    }
    let kept = kept.iter().map(|id| Manifest::load(destination, id)).collect::<io::Result<Vec<_>>>()?;
    let days: BTreeMap<_, &Day> =
        kept.iter().flat_map(|it| &it.days).map(|day| ((day.start, day.index.clone()), day)).collect();
    let mut changed = BTreeMap::new();
    for id in dropped {
        let old = Manifest::load(destination, id).unwrap_or_default().days.into_iter();
        changed.extend(
            old.filter(|day| !days.contains_key(&(day.start, day.index.clone())))
                .map(|day| (day.start, day.folder(series))),
        );
        Manifest::remove(destination, id)?;
    }
    for (start, folder) in changed {
        let mut needed = BTreeSet::new();
        for day in days.values().filter(|day| day.start == start) {
            needed.extend(
                day.load_index(destination, series)?.files().chain([&day.index]).flat_map(|file| file.0.clone()),
            );
        }
        sweep(destination, &folder, &needed)?;
    }
    let needed = kept.iter().flat_map(|it| it.tables.0.iter().chain(&it.access.0)).cloned().collect();
    sweep(destination, &kept[0].folder(), &needed)
}

fn sweep(destination: &Destination, folder: &str, needed: &BTreeSet<String>) -> io::Result<()> {
    let names = destination.list(folder)?;
    let mut unused = names.iter().filter(|name| is_chunk(name.trim_end_matches(".part")) && !needed.contains(*name));
    unused.try_for_each(|name| destination.remove(&format!("{folder}/{name}")))
}
