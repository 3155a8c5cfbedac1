//! What a backup consists of. This is a stored format: see `docs/internals/formats.md`.

use crate::chunks::{ChunkedFile, checksum};
use crate::destination::Destination;
use primitives::clock::{DAY_MS, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;

pub(crate) const FORMAT_VERSION: u32 = 1;
pub(crate) const MANIFEST_DIR: &str = "manifests";

/// The list of a backup's files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    pub(crate) format: u32,
    pub(crate) series: String,
    /// The position in the series. Unlike `made`, it depends on no clock.
    pub(crate) number: u64,
    /// The ID of the cluster.
    pub cluster: String,
    /// The time of the tables and the ledger.
    pub made: Wall,
    pub(crate) tables: ChunkedFile,
    pub(crate) access: ChunkedFile,
    /// A list of [`VoicemailEntry`] as JSON; empty without any.
    #[serde(default)]
    pub(crate) voicemail: ChunkedFile,
    /// The days with CDRs, oldest first.
    pub days: Vec<ManifestDay>,
    /// The recordings that could not be read completely.
    pub unread_recordings: u64,
    /// The bytes that this backup added to the destination.
    pub added_bytes: u64,
}

/// The CDRs of one UTC day, and their recordings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ManifestDay {
    /// Midnight.
    pub start: Wall,
    /// The number of CDRs.
    pub cdrs: u64,
    /// How many of them the cluster has lost. They were taken over from the previous backup.
    pub lost_cdrs: u64,
    /// The number of recordings.
    pub recordings: u64,
    /// When the day was read from the cluster; `None` if the next backup must read it again.
    pub(crate) read: Option<Wall>,
    /// An [`DayFileIndex`] as JSON.
    pub(crate) index: ChunkedFile,
}

/// The files of a day.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct DayFileIndex {
    /// CSV with a header line.
    pub(crate) cdrs: ChunkedFile,
    /// By call ID.
    pub(crate) recordings: BTreeMap<String, RecordingEntry>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct RecordingEntry {
    pub(crate) objects: usize,
    /// For each object, a line with its name and length, and then its content.
    pub(crate) file: ChunkedFile,
}

/// A message or greeting.
#[derive(Serialize, Deserialize)]
pub(crate) struct VoicemailEntry {
    pub(crate) envelope: mailboxes::RecordingDestination,
    pub(crate) message: mailboxes::Message,
    pub(crate) audio: RecordingEntry,
}

/// The name of the series that a node of a cluster writes.
#[must_use]
pub fn series(cluster: &str, node: &str) -> String {
    format!("{cluster:.8}-{node}").replace(|sign: char| !is_plain(sign), "_")
}

const fn is_plain(sign: char) -> bool {
    sign.is_ascii_alphanumeric() || matches!(sign, '-' | '_')
}

/// The series and number in a backup's ID.
pub(crate) fn parse_id(id: &str) -> Option<(&str, u64)> {
    let (series, number) = id.rsplit_once('-').filter(|(series, _)| !series.is_empty() && id.chars().all(is_plain))?;
    Some((series, number.parse().ok()?))
}

impl Manifest {
    /// The IDs of all backups, or of those in one series. Each series is in order.
    ///
    /// # Errors
    /// The destination cannot be read.
    pub fn ids(destination: &Destination, series: Option<&str>) -> io::Result<Vec<String>> {
        let mut ids = destination.list(MANIFEST_DIR)?;
        ids.retain(|id| parse_id(id).is_some_and(|(of, _)| series.is_none_or(|series| series == of)));
        ids.sort_by(|one, other| parse_id(one).cmp(&parse_id(other)));
        Ok(ids)
    }

    /// Reads a manifest.
    ///
    /// # Errors
    /// It is missing, damaged or from a later release.
    pub fn load(destination: &Destination, id: &str) -> io::Result<Self> {
        parse_id(id).ok_or_else(|| io::Error::other(format!("{id:?} is not the ID of a backup")))?;
        let key = format!("{MANIFEST_DIR}/{id}");
        let text = String::from_utf8(destination.read(&key)?).unwrap_or_default();
        let json = text.split_once('\n').filter(|(sum, json)| *sum == checksum(json.as_bytes()));
        let (_, json) = json.ok_or_else(|| destination.error(&key, "is damaged; use another backup"))?;
        match serde_json::from_str::<Self>(json).ok().filter(|manifest| manifest.format == FORMAT_VERSION) {
            Some(manifest) if manifest.id() == id => Ok(manifest),
            Some(manifest) => Err(destination.error(&key, format!("was renamed; name it {:?}", manifest.id()))),
            None => Err(destination.error(&key, "is from a later release of Tandem; upgrade")),
        }
    }

    pub(crate) fn save(&self, destination: &Destination) -> io::Result<()> {
        let json = serde_json::to_string(self)? + "\n";
        destination.write(
            &format!("{MANIFEST_DIR}/{}", self.id()),
            format!("{}\n{json}", checksum(json.as_bytes())).as_bytes(),
        )
    }

    /// The backup's ID, such as `3f9a01c2-fra-1-000042`.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}-{:06}", self.series, self.number)
    }

    /// The backup as the API shows it.
    #[must_use]
    pub fn summary(&self) -> api::Backup {
        api::Backup {
            id: self.id(),
            made: api::show_time(self.made),
            cdrs: self.days.iter().map(|day| day.cdrs).sum(),
            recordings: self.days.iter().map(|day| day.recordings).sum(),
            unread_recordings: self.unread_recordings,
            added_bytes: self.added_bytes,
        }
    }

    pub(crate) fn load_voicemail(&self, destination: &Destination) -> io::Result<Vec<VoicemailEntry>> {
        if self.voicemail.0.is_empty() {
            return Ok(Vec::new());
        }
        Ok(serde_json::from_reader(self.voicemail.open(destination, &self.voicemail_folder()))?)
    }

    pub(crate) fn voicemail_folder(&self) -> String {
        format!("{}/voicemail", self.series)
    }

    /// The folder of `tables` and `access`.
    pub(crate) fn folder(&self) -> String {
        format!("{}/tables", self.series)
    }
}

impl ManifestDay {
    /// The next midnight.
    #[must_use]
    pub const fn end(&self) -> Wall {
        Wall(self.start.0.saturating_add(DAY_MS))
    }

    /// The date, such as `2026-01-31`.
    #[must_use]
    pub fn date(&self) -> String {
        let time = jiff::Timestamp::from_millisecond(self.start.0.cast_signed()).unwrap_or_default();
        time.strftime("%Y-%m-%d").to_string()
    }

    pub(crate) fn folder(&self, series: &str) -> String {
        format!("{series}/{}", self.date())
    }

    pub(crate) fn load_index(&self, destination: &Destination, series: &str) -> io::Result<DayFileIndex> {
        Ok(serde_json::from_reader(self.index.open(destination, &self.folder(series)))?)
    }
}

impl DayFileIndex {
    pub(crate) fn files(&self) -> impl Iterator<Item = &ChunkedFile> {
        self.recordings.values().map(|recording| &recording.file).chain([&self.cdrs])
    }
}
