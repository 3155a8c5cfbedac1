//! Recordings in an S3-compatible bucket. All methods block.
//!
//! The objects are `calls/CALL/NAME`. An empty object `days/DATE/CALL` lets retention find old calls without listing
//! the whole bucket. Keys contain only characters that need no escaping in a URL or in XML.

use crate::object::is_call;
use crate::s3::{RetryPolicy, is_outage};
use crate::{Bucket, ObjectName, S3ObjectVersion, StoredObject};
use primitives::clock::Wall;
use std::collections::BTreeMap;
use std::io;

/// After this many outages in a row, the storage has failed, and not just single recordings.
const MAX_CONSECUTIVE_S3_OUTAGES: u32 = 5;

impl Bucket {
    pub(crate) fn put(&self, StoredObject { call, name, content }: &StoredObject) -> io::Result<()> {
        let bucket = self.with(RetryPolicy::LIVE);
        if let ObjectName::Start(at) = name {
            bucket.write(&format!("days/{}/{call}", date(*at)), b"")?;
        }
        bucket.write(&format!("calls/{call}/{name}"), content)
    }

    /// Deletes all versions of a call's audio.
    pub(crate) fn delete_audio(&self, call: &str) -> io::Result<()> {
        let folder = format!("calls/{call}/");
        let mut versions = self.versions(&folder, |_| true)?;
        versions
            .retain(|it| it.key.strip_prefix(&folder).and_then(ObjectName::parse).is_some_and(|name| name.is_audio()));
        self.remove(&versions)?.ensure_complete()
    }

    /// Checks that objects can be written.
    pub(crate) fn probe(&self) -> io::Result<()> {
        self.with(RetryPolicy::LIVE).write("probe", b"")
    }

    pub(crate) fn get(&self, call: &str, name: &ObjectName) -> io::Result<Vec<u8>> {
        self.read(&format!("calls/{call}/{name}"))
    }

    pub(crate) fn names(&self, call: &str) -> io::Result<Vec<ObjectName>> {
        Ok(self.list(&format!("calls/{call}"))?.iter().filter_map(|key| ObjectName::parse(key)).collect())
    }

    /// Deletes the recordings that began on a day before that of `cutoff`, including those that are only hidden.
    pub(crate) fn expire(&self, cutoff: Wall) -> io::Result<()> {
        let (end, mut index) = (format!("days/{}", date(cutoff)), BTreeMap::<String, Vec<S3ObjectVersion>>::new());
        for entry in self.versions("days/", |key| *key < *end)? {
            if let Some(call) = entry.key.splitn(3, '/').nth(2).filter(|call| is_call(call)) {
                index.entry(call.to_owned()).or_default().push(entry);
            }
        }
        for_each_call(index.keys(), |call| {
            self.delete_call(call)?;
            // Last, so that an interrupted or refused deletion is repeated.
            self.remove(&index[call])?.ensure_complete()
        })
    }

    /// Deletes all versions of a call's objects.
    pub(crate) fn delete_call(&self, call: &str) -> io::Result<()> {
        let folder = format!("calls/{call}/");
        let name = |version: &S3ObjectVersion| ObjectName::parse(version.key.strip_prefix(&folder)?);
        let ours = self.versions(&folder, |_| true)?.into_iter().filter(|it| name(it).is_some());
        // The mark of an erasure must outlast the audio.
        let (mark, rest): (Vec<_>, Vec<_>) = ours.partition(|it| name(it) == Some(ObjectName::Erased));
        [rest, mark].iter().try_for_each(|versions| self.remove(versions)?.ensure_complete())
    }
}

/// Runs `job` for each call, so that a protected or damaged recording holds up no other. Returns the first error.
pub(crate) fn for_each_call(
    calls: impl IntoIterator<Item = impl AsRef<str>>,
    job: impl Fn(&str) -> io::Result<()>,
) -> io::Result<()> {
    let (mut first, mut outages) = (Ok(()), 0);
    for call in calls {
        let (call, result) = (call.as_ref(), job(call.as_ref()));
        outages = if result.as_ref().is_err_and(is_outage) { outages + 1 } else { 0 };
        first = first.and(result.map_err(|error| io::Error::new(error.kind(), format!("call {call}: {error}"))));
        if outages == MAX_CONSECUTIVE_S3_OUTAGES {
            break;
        }
    }
    first
}

/// The date in UTC, such as `2026-01-31`.
fn date(at: Wall) -> String {
    let time = jiff::Timestamp::from_millisecond(at.0.cast_signed()).unwrap_or_default();
    time.strftime("%Y-%m-%d").to_string()
}
