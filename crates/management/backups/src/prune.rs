//! Deletes the oldest backups of a series, and the chunks that only they need.

use crate::chunks::is_chunk;
use crate::destination::Destination;
use crate::manifest::{MANIFEST_DIR, Manifest, ManifestDay, parse_id};
use recordings::S3RemovalOutcome;
use std::collections::{BTreeMap, BTreeSet};
use std::io;

/// Keeps the last `keep` backups of a series. It must not run while a backup of that series is made.
///
/// # Errors
/// The destination has failed, or a kept backup is unreadable, so that it is unknown which chunks it needs. Or a
/// bucket has only hidden what it protects, which a later run deletes.
pub fn prune(destination: &Destination, series: &str, keep: usize) -> io::Result<()> {
    let ids = Manifest::ids(destination, Some(series))?;
    let (dropped, kept) = ids.split_at(ids.len().saturating_sub(keep.max(1)));
    if dropped.is_empty() {
        return Ok(());
    }
    let kept = kept.iter().map(|id| Manifest::load(destination, id)).collect::<io::Result<Vec<_>>>()?;
    let days: BTreeMap<_, &ManifestDay> =
        kept.iter().flat_map(|it| &it.days).map(|day| ((day.start, day.index.clone()), day)).collect();
    let mut changed = BTreeSet::new();
    for id in dropped {
        let old = Manifest::load(destination, id).unwrap_or_default().days.into_iter();
        changed.extend(
            old.filter(|day| !days.contains_key(&(day.start, day.index.clone()))).map(|day| day.folder(series)),
        );
    }
    let is_dropped = |id: &str| parse_id(id).is_some_and(|(of, number)| of == series && number < kept[0].number);
    // A manifest is written after its chunks, so its lock ends last.
    if destination.hidden(MANIFEST_DIR)?.iter().any(|key| key.rsplit('/').next().is_some_and(is_dropped)) {
        changed.extend(destination.hidden(series)?.iter().filter_map(|key| Some(key.rsplit_once('/')?.0.to_owned())));
        changed.retain(|folder| is_day(&folder[series.len()..]));
    }
    let mut removal = destination.remove(MANIFEST_DIR, is_dropped)?;
    for folder in changed {
        let mut needed = BTreeSet::new();
        for day in days.values().filter(|day| day.folder(series) == folder) {
            needed.extend(
                day.load_index(destination, series)?.files().chain([&day.index]).flat_map(|file| file.0.clone()),
            );
        }
        removal = removal.max(sweep(destination, &folder, &needed)?);
    }
    let mut needed = BTreeSet::new();
    for manifest in &kept {
        let audio = manifest.load_voicemail(destination)?.into_iter().flat_map(|entry| entry.audio.file.0);
        needed.extend(audio.chain(manifest.voicemail.0.clone()));
    }
    removal = removal.max(sweep(destination, &kept[0].voicemail_folder(), &needed)?);
    let needed = kept.iter().flat_map(|it| it.tables.0.iter().chain(&it.access.0)).cloned().collect();
    removal.max(sweep(destination, &kept[0].folder(), &needed)?).ensure_complete()
}

fn is_day(folder: &str) -> bool {
    folder.trim_start_matches('/').parse::<jiff::civil::Date>().is_ok()
}

fn sweep(destination: &Destination, folder: &str, needed: &BTreeSet<String>) -> io::Result<S3RemovalOutcome> {
    destination.remove(folder, |name| is_chunk(name.trim_end_matches(".part")) && !needed.contains(name))
}
