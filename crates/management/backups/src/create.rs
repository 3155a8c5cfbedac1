//! Makes a backup. Only the days that may have changed since the previous one are read from the cluster.
//!
//! What the cluster has lost before it expired is carried forward, so that pruning never deletes its last copy.

use crate::chunks::ChunkWriter;
use crate::destination::Destination;
use crate::manifest::{DayFileIndex, FORMAT_VERSION, Manifest, ManifestDay, RecordingEntry, VoicemailEntry, parse_id};
use bytes::Bytes;
use cdr::{Cdr, Column, Filter, Period, SortPosition, Store, TotalsQuery};
use primitives::clock::Wall;
use recordings::{ObjectName, StoredObject};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::io::{self, Read, Write};
use std::sync::Arc;

/// For this long after a day's end, the last audio of its calls may still arrive.
const LATE_AUDIO_GRACE_MS: u64 = 600_000;
/// A day is read again after this time, so that masked and erased numbers also leave the backups.
const DAY_REREAD_INTERVAL_MS: u64 = 30 * 86_400_000;
/// How far ahead CDRs are looked for, since a node's clock may have been wrong.
const CDR_LOOKAHEAD_MS: u64 = 3650 * 86_400_000;
/// After so many failures in a row, no more recordings are tried: each may take a timeout.
const MAX_CONSECUTIVE_RECORDING_FAILURES: u32 = 100;

/// The cluster that is backed up. An error fails the backup, unless it concerns a recording.
pub trait SourceCluster {
    /// Writes the backup file of the tables, and returns its cluster and time.
    fn tables(&self, output: &mut dyn Write) -> io::Result<(String, Wall)>;

    /// The logins, tokens and audit log.
    fn access(&self) -> Vec<u8>;

    /// The stored calls. It is called after [`Self::tables`], so that they include every call in the balances.
    fn calls(&self) -> CallArchive<'_>;

    /// Reports the day that is being read.
    fn progress(&self, _day: &ManifestDay) {}
}

/// Finds a call's recording.
type RecordingLocator<'s> = Box<dyn Fn(&str) -> io::Result<Option<LocatedRecording<'s>>> + 's>;

/// What a cluster stores of its calls.
#[derive(Default)]
pub struct CallArchive<'s> {
    /// The CDRs, if there is a store.
    pub cdrs: Option<Arc<dyn Store>>,
    /// The time before which CDRs have expired.
    pub cdrs_since: Wall,
    /// Finds the recording of a call among the CDRs.
    pub recording: Option<RecordingLocator<'s>>,
    /// The time before which recordings have expired.
    pub recordings_since: Wall,
    /// All messages and greetings.
    pub voicemail: Vec<Voicemail<'s>>,
}

/// A message or greeting in the cluster.
pub struct Voicemail<'s> {
    /// Where it belongs.
    pub envelope: mailboxes::RecordingDestination,
    /// Its entry in the mailbox.
    pub message: mailboxes::Message,
    /// Reads its audio; nothing if it has been deleted meanwhile.
    pub read: Box<dyn Fn() -> io::Result<Vec<StoredObject>> + 's>,
}

/// A recording in the cluster.
pub struct LocatedRecording<'s> {
    /// Its objects.
    pub names: Vec<ObjectName>,
    /// Whether every node has listed its objects.
    pub is_certain: bool,
    /// Their contents in the same order, read on demand; `None` for one that cannot be read.
    pub contents: Box<dyn Iterator<Item = Option<Bytes>> + 's>,
}

/// Adds a backup to a series.
///
/// # Errors
/// The source or the destination has failed. The next attempt does not store the same chunks again.
pub fn create(destination: &Destination, series: &str, source: &dyn SourceCluster) -> io::Result<Manifest> {
    let last = Manifest::ids(destination, Some(series))?.pop().unwrap_or_default();
    let previous = Manifest::load(destination, &last).unwrap_or_default();
    let number = parse_id(&last).map_or(1, |(_, number)| number + 1);
    let mut manifest = Manifest { format: FORMAT_VERSION, series: series.to_owned(), number, ..Manifest::default() };

    let mut writer = ChunkWriter::open(destination, manifest.folder())?;
    (manifest.cluster, manifest.made) = source.tables(&mut writer)?;
    manifest.tables = writer.finish_file()?;
    writer.write_all(&source.access())?;
    manifest.access = writer.finish_file()?;
    manifest.added_bytes = writer.added_bytes;

    let query = TotalsQuery {
        until: Wall(manifest.made.0 + CDR_LOOKAHEAD_MS),
        period: Some(Period::Day),
        ..TotalsQuery::default()
    };
    let calls = source.calls();
    let mut run = BackupRun { destination, calls: &calls, manifest, failures: 0 };
    run.voicemail(&previous)?;
    if let Some(store) = calls.cdrs.clone() {
        let since = calls.cdrs_since;
        let mut counts: BTreeMap<Wall, u64> =
            previous.days.iter().filter(|day| day.end() > since).map(|day| (day.start, 0)).collect();
        let groups = store.totals(&query).map_err(io::Error::other)?.groups;
        counts.extend(groups.iter().map(|group| (group.start.unwrap_or_default(), group.measures.attempts)));
        for (start, cdrs) in counts {
            let day = ManifestDay { start, cdrs, ..ManifestDay::default() };
            let earlier = previous.days.iter().find(|earlier| earlier.start == day.start);
            source.progress(&day);
            let day = run.day(&*store, day, earlier)?;
            run.manifest.days.push(day);
        }
    }
    run.manifest.save(destination)?;
    Ok(run.manifest)
}

struct BackupRun<'a, 's> {
    destination: &'a Destination,
    calls: &'a CallArchive<'s>,
    manifest: Manifest,
    failures: u32,
}

impl BackupRun<'_, '_> {
    /// Lists all voicemail, and stores the audio that the `previous` backup lacks.
    fn voicemail(&mut self, previous: &Manifest) -> io::Result<()> {
        if self.calls.voicemail.is_empty() {
            return Ok(());
        }
        let mut writer = ChunkWriter::open(self.destination, self.manifest.voicemail_folder())?;
        let old = previous.load_voicemail(self.destination).unwrap_or_default().into_iter();
        let mut old: BTreeMap<_, _> = old.map(|it| ((it.message.id, it.message.duration_ms), it.audio)).collect();
        let (mut entries, mut failures) = (Vec::new(), 0);
        for Voicemail { envelope, message, read } in &self.calls.voicemail {
            let stored = old.remove(&(message.id.clone(), message.duration_ms)).filter(|it| writer.has(&it.file));
            let audio = if let Some(audio) = stored {
                audio
            } else if let Some(Ok(objects)) = (failures < MAX_CONSECUTIVE_RECORDING_FAILURES).then(read) {
                failures = 0;
                objects.iter().try_for_each(|object| write_object(&mut writer, &object.name, &object.content))?;
                RecordingEntry { objects: objects.len(), file: writer.finish_file()? }
            } else {
                failures += 1;
                self.manifest.unread_recordings += 1;
                continue;
            };
            if audio.objects > 0 {
                entries.push(VoicemailEntry { envelope: envelope.clone(), message: message.clone(), audio });
            }
        }
        serde_json::to_writer(&mut writer, &entries)?;
        self.manifest.voicemail = writer.finish_file()?;
        self.manifest.added_bytes += writer.added_bytes;
        Ok(())
    }

    fn day(
        &mut self,
        store: &dyn Store,
        mut day: ManifestDay,
        earlier: Option<&ManifestDay>,
    ) -> io::Result<ManifestDay> {
        let (now, series) = (self.manifest.made, &self.manifest.series);
        let mut writer = ChunkWriter::open(self.destination, day.folder(series))?;
        let old = earlier.and_then(|earlier| earlier.load_index(self.destination, series).ok());
        let has_recordings = day.end() > self.calls.recordings_since;
        if let Some((earlier, old)) = earlier.zip(old.as_ref())
            && earlier.cdrs == day.cdrs + earlier.lost_cdrs
            && earlier.read.is_some_and(|read| read.0.abs_diff(now.0) < DAY_REREAD_INTERVAL_MS)
            && (has_recordings || earlier.recordings == 0)
            && old.files().all(|file| writer.has(file))
        {
            return Ok(earlier.clone());
        }
        let mut old = old.unwrap_or_default();
        let old_cdrs = Some(old.cdrs).filter(|file| writer.has(file)).unwrap_or_default();
        let old_cdrs = old_cdrs.open(self.destination, &day.folder(series));
        let calls = write_cdrs(store, old_cdrs, &mut day, &mut writer).map_err(io::Error::other)?;
        let mut index = DayFileIndex { cdrs: writer.finish_file()?, ..DayFileIndex::default() };
        let mut is_settled = now.0 > day.end().0 + LATE_AUDIO_GRACE_MS;
        for call in calls.into_iter().filter(|_| has_recordings) {
            let mut recording = old.recordings.remove(&call).filter(|old| writer.has(&old.file));
            is_settled &= self.update_recording(&call, &mut recording, &mut writer)?;
            index.recordings.extend(recording.map(|recording| (call, recording)));
        }
        serde_json::to_writer(&mut writer, &index)?;
        day.index = writer.finish_file()?;
        self.manifest.added_bytes += writer.added_bytes;
        Ok(ManifestDay { recordings: index.recordings.len() as u64, read: is_settled.then_some(now), ..day })
    }

    /// Replaces a stored recording if the cluster has more of it. Returns whether it is certainly whole.
    fn update_recording(
        &mut self,
        call: &str,
        stored: &mut Option<RecordingEntry>,
        writer: &mut ChunkWriter<'_>,
    ) -> io::Result<bool> {
        let Some(locate) = &self.calls.recording else { return Ok(true) };
        let Some(Ok(found)) = (self.failures < MAX_CONSECUTIVE_RECORDING_FAILURES).then(|| locate(call)) else {
            self.failures += 1;
            self.manifest.unread_recordings += u64::from(stored.is_none());
            return Ok(false);
        };
        self.failures = 0;
        let Some(LocatedRecording { names, is_certain, contents }) = found else {
            return Ok(true);
        };
        let (known, mut objects) = (stored.as_ref().map_or(0, |it| it.objects), 0);
        if known >= names.len() {
            return Ok(is_certain);
        }
        for (name, content) in names.iter().zip(contents).filter_map(|(name, content)| Some((name, content?))) {
            write_object(writer, name, &content)?;
            objects += 1;
        }
        let file = writer.finish_file()?;
        if objects > known {
            *stored = Some(RecordingEntry { objects, file });
        }
        self.manifest.unread_recordings += u64::from(objects < names.len());
        Ok(is_certain && objects == names.len())
    }
}

fn write_object(writer: &mut ChunkWriter<'_>, name: &ObjectName, content: &[u8]) -> io::Result<()> {
    writeln!(writer, "{name} {}", content.len())?;
    writer.write_all(content)
}

type BoxError = Box<dyn Error + Send + Sync>;

/// Writes and counts the union of a day's stored CDRs and those of the previous backup, which are in the same order.
/// Returns the calls whose recordings are wanted.
fn write_cdrs(
    store: &dyn Store,
    old: impl Read,
    day: &mut ManifestDay,
    output: impl Write,
) -> Result<BTreeSet<String>, BoxError> {
    let (mut csv, mut old) = (csv::Writer::from_writer(output), csv::Reader::from_reader(old));
    csv.write_record(cdr::COLUMNS)?;
    old.headers()?;
    let mut old = old.into_records().map(|record| record.map(|values| Cdr::from_values(&values))).peekable();
    let filter = Filter { since: Some(day.start), until: Some(day.end()), ..Filter::default() };
    let (mut recorded, mut erased) = (BTreeSet::new(), BTreeSet::new());
    day.cdrs = 0;
    let mut write = |row: &Cdr, is_lost: bool| {
        day.cdrs += 1;
        day.lost_cdrs += u64::from(is_lost);
        if row.has_erased_party() {
            erased.insert(row.get(Column::CallId).to_owned());
        } else if !row.get(Column::Recording).is_empty() {
            recorded.insert(row.get(Column::CallId).to_owned());
        }
        csv.write_record(row.values()).map_err(BoxError::from)
    };
    cdr::scan::<BoxError>(store, filter, |row| {
        let position = SortPosition::of(row);
        while let Some(earlier) =
            old.next_if(|it| !it.as_ref().is_ok_and(|it| SortPosition::of(it) > position)).transpose()?
        {
            if earlier.id() != row.id() {
                write(&earlier, true)?;
            }
        }
        write(row, false)
    })?;
    for row in old {
        write(&row?, true)?;
    }
    csv.flush()?;
    Ok(&recorded - &erased)
}
