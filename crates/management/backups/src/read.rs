//! Reads and verifies a backup. Every function fails if a chunk is missing or damaged.

use crate::destination::Destination;
use crate::manifest::{Manifest, ManifestDay, VoicemailEntry};
use cdr::Cdr;
use mailboxes::{Message, RecordingDestination};
use recordings::{ObjectName, StoredObject};
use std::io::{self, BufRead, Read as _};

/// How many CDRs, and how many objects of a recording, are passed on at once.
const CDR_BATCH_ROWS: usize = 2_000;
const RECORDING_OBJECTS_PER_BATCH: usize = 16;

/// One backup in its destination.
pub struct Backup<'d> {
    destination: &'d Destination,
    /// What it contains.
    pub manifest: Manifest,
}

impl<'d> Backup<'d> {
    /// Opens the backup with this ID, or else the newest.
    ///
    /// # Errors
    /// There is no such backup, or the manifest of one that may be the newest is unreadable.
    pub fn open(destination: &'d Destination, id: Option<&str>) -> io::Result<Self> {
        if let Some(id) = id {
            return Ok(Self { destination, manifest: Manifest::load(destination, id)? });
        }
        let ids = Manifest::ids(destination, None)?;
        let is_same =
            |one: &String, other: &String| one.rsplit_once('-').map(|it| it.0) == other.rsplit_once('-').map(|it| it.0);
        let last = ids.chunk_by(is_same).filter_map(<[String]>::last).map(|id| Manifest::load(destination, id));
        let newest = last.collect::<io::Result<Vec<_>>>()?.into_iter().max_by_key(|manifest| manifest.made);
        Ok(Self { destination, manifest: newest.ok_or_else(|| destination.error("manifests", "there is no backup"))? })
    }

    /// The backup file of the tables and the ledger.
    #[must_use]
    pub fn tables(&self) -> impl BufRead {
        self.manifest.tables.open(self.destination, &self.manifest.folder())
    }

    /// The logins, tokens and audit log.
    pub fn access(&self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.manifest.access.open(self.destination, &self.manifest.folder()).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Passes a day's CDRs to `take` in batches.
    pub fn cdrs(&self, day: &ManifestDay, mut take: impl FnMut(&[Cdr]) -> io::Result<()>) -> io::Result<()> {
        let series = &self.manifest.series;
        let file = day.load_index(self.destination, series)?.cdrs.open(self.destination, &day.folder(series));
        let (mut csv, mut rows) = (csv::Reader::from_reader(file), Vec::new());
        csv.headers()?;
        for record in csv.records() {
            rows.push(Cdr::from_values(&record?));
            if rows.len() == CDR_BATCH_ROWS {
                take(&std::mem::take(&mut rows))?;
            }
        }
        take(&rows)
    }

    /// Passes the objects of a day's recordings to `take` in batches.
    pub fn recordings(
        &self,
        day: &ManifestDay,
        mut take: impl FnMut(Vec<StoredObject>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (folder, mut objects) = (day.folder(&self.manifest.series), Vec::new());
        for (call, recording) in day.load_index(self.destination, &self.manifest.series)?.recordings {
            let mut file = recording.file.open(self.destination, &folder);
            for _ in 0..recording.objects {
                objects.push(self.object(&mut file, &folder, &call)?);
                if objects.len() == RECORDING_OBJECTS_PER_BATCH {
                    take(std::mem::take(&mut objects))?;
                }
            }
        }
        take(objects)
    }

    /// Passes each message and greeting to `take`, with its audio. Returns the first failure after trying all.
    pub fn voicemail(
        &self,
        mut take: impl FnMut(RecordingDestination, Message, Vec<StoredObject>) -> io::Result<()>,
    ) -> io::Result<()> {
        let (folder, mut result) = (self.manifest.voicemail_folder(), Ok(()));
        for VoicemailEntry { envelope, message, audio } in self.manifest.load_voicemail(self.destination)? {
            let mut file = audio.file.open(self.destination, &folder);
            let objects: io::Result<_> =
                (0..audio.objects).map(|_| self.object(&mut file, &folder, &message.id)).collect();
            result = result.and(objects.and_then(|objects| take(envelope, message, objects)));
        }
        result
    }

    fn object(&self, file: &mut impl BufRead, folder: &str, call: &str) -> io::Result<StoredObject> {
        let (mut line, mut content) = (String::new(), Vec::new());
        file.read_line(&mut line)?;
        let head =
            line.trim_end().split_once(' ').and_then(|(name, size)| ObjectName::parse(name).zip(size.parse().ok()));
        let (name, size) = head.ok_or_else(|| self.destination.error(folder, "has a recording of a later release"))?;
        file.by_ref().take(size).read_to_end(&mut content)?;
        Ok(StoredObject { call: call.to_owned(), name, content: content.into() })
    }

    /// Reads everything as a restore would. `progress` is called before each day.
    pub fn verify(&self, progress: impl Fn(&ManifestDay)) -> io::Result<()> {
        io::copy(&mut self.tables(), &mut io::sink())?;
        self.access()?;
        self.voicemail(|_, _, _| Ok(()))?;
        self.manifest.days.iter().try_for_each(|day| {
            progress(day);
            self.cdrs(day, |_| Ok(()))?;
            self.recordings(day, |_| Ok(()))
        })
    }
}
