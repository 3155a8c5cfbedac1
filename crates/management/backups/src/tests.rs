//! Backups of a cluster in memory to a directory.

use super::*;
use cdr::{Cdr, Column, MemoryStore, Sink as _};
use primitives::clock::Wall;
use recordings::ObjectName;
use std::cell::Cell;
use std::io::{self, Write};
use std::sync::Arc;

/// 2026-03-10.
const NOW: Wall = Wall(1_773_100_800_000);

#[derive(Default)]
struct Cluster {
    store: MemoryStore,
    lookups: Cell<usize>,
    is_bucket_down: bool,
    since: Wall,
}

impl Cluster {
    fn call(&mut self, id: &str, day: u8) -> Cdr {
        let ended = format!("2026-03-{day:02}T12:00:00.000Z");
        let row = Cdr::from_values([id, id]).with(&[
            (Column::Ended, &ended),
            (Column::Recording, "/"),
            (Column::Reason, "a,\"b\n"),
        ]);
        self.store.write(std::slice::from_ref(&row)).unwrap();
        row
    }
}

impl SourceCluster for Cluster {
    fn tables(&self, output: &mut dyn Write) -> io::Result<(String, Wall)> {
        output.write_all(&vec![b't'; (1 << 20) + 1]).map(|()| ("cluster".to_owned(), NOW))
    }

    fn access(&self) -> Vec<u8> {
        b"logins".to_vec()
    }

    fn calls(&self) -> CallArchive<'_> {
        CallArchive {
            cdrs: Some(Arc::new(self.store.clone())),
            cdrs_since: self.since,
            recording: Some(Box::new(move |call| self.recording(call))),
            recordings_since: Wall(0),
            voicemail: Vec::new(),
        }
    }
}

impl Cluster {
    fn recording(&self, call: &str) -> io::Result<Option<LocatedRecording<'_>>> {
        self.lookups.set(self.lookups.get() + 1);
        let contents = Box::new([Some(call.to_owned().into())].into_iter());
        let found = LocatedRecording { names: vec![ObjectName::Audio(NOW, 1)], is_certain: true, contents };
        if self.is_bucket_down { Err(io::ErrorKind::TimedOut.into()) } else { Ok(Some(found)) }
    }
}

fn directory() -> (Destination, tempfile::TempDir) {
    let folder = tempfile::tempdir().unwrap();
    (Destination::Directory(folder.path().to_owned()), folder)
}

/// The CDRs of a backup, each of which must have its recording.
fn restored(destination: &Destination, id: &str) -> Vec<Cdr> {
    let (backup, mut rows, mut audio) = (Backup::open(destination, Some(id)).unwrap(), Vec::new(), Vec::new());
    for day in &backup.manifest.days {
        backup
            .cdrs(day, |batch| {
                rows.extend_from_slice(batch);
                Ok(())
            })
            .unwrap();
        backup
            .recordings(day, |batch| {
                audio.extend(batch.into_iter().map(|it| it.content));
                Ok(())
            })
            .unwrap();
    }
    assert_eq!(audio, rows.iter().map(Cdr::id).collect::<Vec<_>>());
    assert_eq!(io::copy(&mut backup.tables(), &mut io::sink()).unwrap(), (1 << 20) + 1);
    rows
}

#[test]
fn backup_reads_only_changed_days_and_outlives_earlier_ones() {
    let ((destination, _folder), mut cluster) = (directory(), Cluster::default());
    let mut rows = vec![cluster.call("1.1.1", 1), cluster.call("1.1.2", 2)];
    create(&destination, "a-1", &cluster).unwrap();
    create(&destination, "a", &cluster).unwrap();
    cluster.lookups.take();
    assert_eq!((create(&destination, "a", &cluster).unwrap().added_bytes, cluster.lookups.take()), (0, 0));
    rows.push(cluster.call("1.1.3", 2));
    create(&destination, "a", &cluster).unwrap();
    assert_eq!(cluster.lookups.take(), 2);
    prune(&destination, "a", 1).unwrap();
    assert_eq!(Manifest::ids(&destination, None).unwrap(), ["a-000003", "a-1-000001"]);
    assert_eq!(destination.list("a/2026-03-02").unwrap().len(), 4, "an index, the CDRs and two recordings");
    assert_eq!(restored(&destination, "a-000003"), rows);
    assert_eq!(restored(&destination, "a-1-000001"), rows[..2]);
}

#[test]
fn any_damaged_object_is_named_and_the_next_backup_replaces_it() {
    let ((destination, _folder), mut cluster) = (directory(), Cluster::default());
    cluster.call("1.1.1", 1);
    create(&destination, "a", &cluster).unwrap();
    let verify = || Backup::open(&destination, None)?.verify(|_| ());
    for folder in ["manifests", "a/tables", "a/2026-03-01"] {
        for key in destination.list(folder).unwrap().iter().map(|name| format!("{folder}/{name}")) {
            let mut bytes = destination.read(&key).unwrap();
            *bytes.iter_mut().nth_back(5).unwrap() ^= 1;
            destination.write(&key, &bytes).unwrap();
            assert!(verify().unwrap_err().to_string().contains(&format!("{key}: is damaged")));
            destination.remove(folder, |name| key.ends_with(name)).unwrap().ensure_complete().unwrap();
            create(&destination, "a", &cluster).unwrap();
            verify().unwrap();
        }
    }
    assert!(Backup::open(&destination, Some("../manifests/a-000001")).is_err());
}

#[test]
fn unreachable_recording_is_counted_and_fetched_by_the_next_backup() {
    let ((destination, _folder), mut cluster) = (directory(), Cluster::default());
    let first = cluster.call("1.1.1", 1);
    create(&destination, "a", &cluster).unwrap();
    let second = cluster.call("1.1.2", 1);
    cluster.is_bucket_down = true;
    let partial = create(&destination, "a", &cluster).unwrap();
    assert_eq!((partial.unread_recordings, partial.days[0].recordings), (1, 1));
    cluster.is_bucket_down = false;
    assert_eq!(restored(&destination, &create(&destination, "a", &cluster).unwrap().id()), [first, second]);
}

#[test]
fn lost_calls_stay_in_new_backups_until_they_expire() {
    let ((destination, _folder), mut cluster) = (directory(), Cluster::default());
    let mut rows = vec![cluster.call("1.1.1", 1), cluster.call("1.1.2", 2), cluster.call("1.1.4", 2)];
    create(&destination, "a", &cluster).unwrap();
    cluster.store = MemoryStore::default();
    rows.insert(2, cluster.call("1.1.3", 2));
    let manifest = create(&destination, "a", &cluster).unwrap();
    prune(&destination, "a", 1).unwrap();
    assert_eq!(restored(&destination, &manifest.id()), rows);
    cluster.since = manifest.days[1].start;
    assert_eq!(restored(&destination, &create(&destination, "a", &cluster).unwrap().id()), rows[1..]);
}
