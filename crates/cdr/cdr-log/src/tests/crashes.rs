//! Whatever happens to the disk, the process and the machine, in any order: one final row for each call that was
//! stored, and never two.

use super::super::op::KeyValueBatch;
use super::super::outbox::reader::ReaderCursor;
use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug)]
enum TestAction {
    /// A call is answered.
    Begin,
    /// An attempt of a new call fails, and the next one is on its way.
    Fail,
    /// One of the calls that are up ends.
    End(usize),
    Sync,
    Export,
    Settle,
    /// Another reader stores so many rows.
    Read(usize),
    /// So many bytes fit from now on; any number again.
    Room(Option<usize>),
    /// The disk cannot force anything.
    Refuse(bool),
    /// The disk completes nothing.
    Stall(bool),
    /// The process dies.
    Kill,
    /// The machine dies: of what was not synced so many thousandths are there, with zeros behind them or nothing.
    Die(usize, bool),
}

fn step() -> impl Strategy<Value = TestAction> {
    prop_oneof![
        12 => Just(TestAction::Begin),
        3 => Just(TestAction::Fail),
        12 => (0..1_000_usize).prop_map(TestAction::End),
        5 => Just(TestAction::Sync),
        3 => Just(TestAction::Export),
        3 => Just(TestAction::Settle),
        2 => (0..20_usize).prop_map(TestAction::Read),
        2 => (0..3_000_usize).prop_map(|space_bytes| TestAction::Room(Some(space_bytes))),
        3 => Just(TestAction::Room(None)),
        1 => Just(TestAction::Refuse(true)),
        2 => Just(TestAction::Refuse(false)),
        3 => any::<bool>().prop_map(TestAction::Stall),
        2 => Just(TestAction::Kill),
        2 => (0..=1_000_usize, any::<bool>()).prop_map(|(thousandths, zeros)| TestAction::Die(thousandths, zeros)),
    ]
}

/// A call's progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Stage {
    Begun,
    Ended,
}

const OTHER_READER: &str = "other";

/// A node alone, and what must come of its calls.
struct World {
    dir: tempfile::TempDir,
    memory: MemoryFolder,
    outbox: Outbox,
    next: u64,
    /// The attempt of each call that is up.
    up: BTreeMap<u64, u32>,
    /// The calls of this process as they are, and as the disk has them for sure.
    now: BTreeMap<u64, Stage>,
    stored: BTreeMap<u64, Stage>,
    /// The calls that must have a final row, and whether that row shows how they ended.
    due: BTreeMap<u64, Stage>,
    reader: ReaderCursor,
    read: BTreeMap<String, u64>,
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a folder");
        let memory = MemoryFolder::default();
        let outbox = Self::open(dir.path(), &memory);
        outbox.lock_state().store_reader_cursor(OTHER_READER, 0, KeyValueBatch::default()).expect("kept");
        outbox.sync_written_entries().expect("synced");
        let next = 0;
        let reader = ReaderCursor::starting_at(0);
        let (up, now, stored, due, read) = Default::default();
        Self { dir, memory, outbox, next, up, now, stored, due, reader, read }
    }

    fn open(dir: &Path, memory: &MemoryFolder) -> Outbox {
        let outbox = Outbox::open(Options { memory: Some(memory.clone()), ..options(dir) }).expect("opens");
        close_orphans(&outbox);
        outbox
    }

    fn take(&mut self, step: TestAction) {
        match step {
            // A call whose CDR cannot be stored is not started.
            TestAction::Begin | TestAction::Fail if !self.outbox.can_store_new_call() => {}
            TestAction::Begin => {
                self.next += 1;
                self.begin(self.next, 1);
            }
            TestAction::Fail => {
                self.next += 1;
                self.outbox.put_closed_row(&failed_attempt(self.next, 1)).expect("kept");
                self.begin(self.next, 2);
            }
            TestAction::End(which) => {
                let Some(call) = self.up.keys().nth(which % self.up.len().max(1)).copied() else { return };
                let attempt = self.up.remove(&call).expect("it is up");
                self.outbox.put_closed_row(&CdrRow { reason: "bye".into(), ..row(call, attempt) }).expect("kept");
                self.now.insert(call, Stage::Ended);
            }
            TestAction::Sync => self.sync(),
            // The disk may refuse it.
            TestAction::Export => drop(self.outbox.export_finished_rows(ExportThrottle::unthrottled())),
            TestAction::Settle => self.outbox.remove_obsolete_segments(&mut ExportThrottle::unthrottled()),
            TestAction::Read(rows) => self.read(rows),
            TestAction::Room(space_bytes) => self.memory.set_free_bytes(space_bytes),
            TestAction::Refuse(refuses) => self.memory.refuse_syncs(refuses),
            TestAction::Stall(is_stalled) => self.memory.set_stalled(is_stalled),
            TestAction::Kill => {
                let is_whole = {
                    let state = self.outbox.lock_state();
                    !state.log.has_no_writable_segment() && !state.log.has_pending_write()
                };
                self.restart(is_whole);
            }
            TestAction::Die(thousandths, has_zeros) => {
                self.memory.tear_unsynced_writes(thousandths, has_zeros);
                self.restart(false);
            }
        }
    }

    fn begin(&mut self, call: u64, attempt: u32) {
        self.outbox.put_open_row(&row(call, attempt)).expect("kept");
        self.up.insert(call, attempt);
        self.now.insert(call, Stage::Begun);
    }

    fn sync(&mut self) {
        if self.outbox.sync_written_entries().is_ok() {
            self.stored.clone_from(&self.now);
        }
    }

    /// A consumer that stores rows elsewhere ends up with the last version of each.
    fn read(&mut self, rows: usize) {
        let Ok(bound) = self.outbox.sync_and_get_readable_row_limit(true) else { return };
        let mut count = 0;
        let read = &mut self.read;
        let done = self.outbox.read_finished_rows(&mut self.reader, bound, |logged| {
            let row = &logged.decode().expect("a row").row;
            if count < rows {
                read.insert(format!("{}-{} {}", row.call, row.attempt, row.reason), row.duration_ms);
            }
            count += 1;
            count <= rows
        });
        done.expect("reads");
        self.outbox
            .lock_state()
            .store_reader_cursor(OTHER_READER, self.reader.next_row_number(), KeyValueBatch::default())
            .expect("kept");
    }

    /// Another process opens what is left, on a disk that takes everything again.
    fn restart(&mut self, is_whole: bool) {
        self.memory.set_free_bytes(None);
        self.memory.refuse_syncs(false);
        let kept = if is_whole { &self.now } else { &self.stored };
        self.due.extend(kept.iter().map(|(call, stage)| (*call, *stage)));
        (self.up, self.now, self.stored) = Default::default();
        self.outbox = Self::open(self.dir.path(), &self.memory);
        self.reader = ReaderCursor::starting_at(self.outbox.lock_state().log.reader_cursor(OTHER_READER));
    }

    fn finish(mut self) -> Result<(), TestCaseError> {
        self.memory.set_free_bytes(None);
        self.memory.refuse_syncs(false);
        self.sync();
        self.restart(true);
        self.outbox.export_finished_rows(ExportThrottle::unthrottled()).expect("exports");
        self.read(usize::MAX - 1);
        let rows = all(self.dir.path());
        let mut finals = BTreeMap::new();
        let ids: std::collections::BTreeSet<_> = rows.iter().map(|row| &row["id"]).collect();
        prop_assert_eq!(ids.len(), rows.len(), "a row is there twice");
        for row in &rows {
            let wording = format!("{} {}", row["id"], row["reason"]);
            prop_assert!(self.read.remove(&wording).is_some(), "the other reader lacks {}", wording);
            if row["final"] == "true" {
                prop_assert!(
                    finals.insert(&row["call_id"], &*row["reason"]).is_none(),
                    "{} ends twice",
                    row["call_id"]
                );
            }
        }
        prop_assert!(self.read.is_empty(), "the other reader alone has {:?}", self.read);
        for (call, stage) in self.due {
            let name = format!("7.1.{call:x}");
            let reason = finals.get(&name);
            prop_assert!(reason.is_some(), "{} is lost", name);
            prop_assert!(stage == Stage::Begun || reason == Some(&"bye"), "{} had ended: {:?}", name, reason);
        }
        prop_assert_eq!(self.outbox.unexported_row_count(), 0);
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
    #[test]
    fn each_call_has_one_final_row_whatever_happens(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = World::new();
        steps.into_iter().for_each(|step| world.take(step));
        world.finish()?;
    }
}
