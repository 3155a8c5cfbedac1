use super::*;
use crate::command::{ChangeEntry, Command, RevisionEntry};
use crate::history::RevisionInfo;
use crate::raft_types::{EntryId, Vote};
use crate::replica::{LogPayload, SnapshotEncoding};
use crate::store::ColumnFamilyId;
use crate::{Options, Storage};
use std::sync::Arc;

const ROWS: u64 = 3000;
const STAGED: StagedRevision = StagedRevision { import: RequestId { process: 1, number: 1 }, pieces: 1, base: 0 };

fn ported_numbers(count: u64) -> String {
    let row = |number| format!(r#"{{"Ported":{{"number":"+{}","lrn":"+101"}}}}"#, 44_700_000_000 + number);
    format!(r#"{{"put":[{}],"delete":[]}}"#, (0..count).map(row).collect::<Vec<_>>().join(","))
}

fn first_revision() -> RevisionInfo {
    RevisionInfo {
        revision: 1,
        at: primitives::clock::Wall(0),
        who: String::new(),
        token: String::new(),
        comment: String::new(),
        added: 0,
        changed: 0,
        deleted: 0,
        rollback_to: None,
        digest: None,
    }
}

fn apply(replica: &Replica, command: Command) {
    let id = EntryId::new(Vote::new(1, 1).leader_id, *replica.applied.borrow() + 1);
    let answers = replica.apply(vec![(id, LogPayload::Command(command))]).expect("it is applied");
    assert!(answers.iter().all(Result::is_ok), "{answers:?}");
}

fn count_keys(replica: &Replica, family: ColumnFamilyId) -> u64 {
    let mut count = 0;
    let visit = |_: &[u8], _: &[u8]| {
        count += 1;
        Ok(true)
    };
    replica.engine.scan(family, &[], visit).expect("it reads");
    count
}

/// A replica that has written the rows of an import ahead.
fn prepared_replica() -> Replica {
    let engine = KeyValueEngine::open(&Storage::Memory).expect("memory");
    let replica = Replica::open(Arc::new(engine), &Options::meshed(Storage::Memory)).expect("empty tables");
    apply(&replica, Command::Stage { import: STAGED.import, piece: 0, length: 0, body: ported_numbers(ROWS).into() });
    replica.prepare(STAGED).expect("it is written");
    assert_eq!(count_keys(&replica, ColumnFamilyId::Rows), ROWS);
    assert_eq!(replica.publisher.view().revision, 0);
    replica
}

#[test]
fn prepared_revision_is_committed_and_in_no_snapshot_before() {
    let replica = prepared_replica();
    assert!(matches!(replica.take_snapshot("to-2", SnapshotEncoding::Gzip), Err(TableStoreError::Busy)));
    let id = RequestId { process: 1, number: 2 };
    apply(&replica, Command::CommitStaged { id, import: STAGED.import, pieces: 1, base: 0, info: first_revision() });
    replica.take_snapshot("to-2", SnapshotEncoding::Gzip).expect("nothing is uncommitted");
    let digest = replica.summary().content;
    replica.reload().expect("the store is consistent");
    assert_eq!(replica.summary().content, digest);
    assert_eq!(replica.state().tables.rows().count() as u64, ROWS);
}

#[test]
fn another_revision_replaces_a_prepared_one() {
    let replica = prepared_replica();
    let change = serde_json::from_str(&ported_numbers(1)).expect("a change");
    let revision = RevisionEntry { id: RequestId { process: 2, number: 1 }, info: first_revision(), change };
    apply(&replica, Command::Change(ChangeEntry { base: 0, revisions: vec![revision], side: None }));
    assert_eq!(count_keys(&replica, ColumnFamilyId::Rows), 1);
    assert_eq!(store::change(&replica.engine, 1).expect("its history").put.len(), 1);
}

#[test]
fn prepared_revision_leaves_nothing_after_a_discard_or_a_restart() {
    let discarded = prepared_replica();
    assert!(!discarded.has_abandoned_preparation());
    apply(&discarded, Command::Discard { import: STAGED.import });
    assert!(discarded.has_abandoned_preparation());
    discarded.roll_back_abandoned().expect("it is rolled back");
    let restarted = prepared_replica();
    restarted.reload().expect("it is rolled back");
    for replica in [discarded, restarted] {
        assert_eq!(count_keys(&replica, ColumnFamilyId::Rows), 0);
        assert_eq!(count_keys(&replica, ColumnFamilyId::Changes), 0);
    }
}
