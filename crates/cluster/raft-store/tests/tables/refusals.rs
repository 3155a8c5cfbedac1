//! A rejected change has no effect at all.

use crate::fixture::{EVERY_KIND, Fixture, account, open};
use raft_store::{Options, Proposal, TableStoreError};
use schema::{Change, Row, RowKey};

#[tokio::test]
async fn one_bad_row_refuses_all_rows() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let before = fixture.rows();
    let bob = "[[user]]\nname = \"bob\"\naccount = \"nobody\"\npassword = \"x\"\n";
    let error = fixture.apply(&(account("good") + bob)).await.unwrap_err();
    assert!(error.to_string().starts_with("tables.toml:6: "), "{error}");
    assert_eq!(fixture.rows(), before);
    let fixture = fixture.reopen(dir.path()).await;
    assert_eq!(fixture.rows(), before);
    assert_eq!(fixture.handle.revision(), 1);
}

#[tokio::test]
async fn a_row_that_others_need_is_not_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(dir.path()).await.unwrap();
    fixture.apply(EVERY_KIND).await.unwrap();
    let extra: Vec<Row> = fixture.rows().rows().filter(|row| matches!(row, Row::Account(_))).collect();
    let change = Change { put: extra, delete: vec![RowKey::Trunk("alpha".into())] };
    let error = fixture.handle.propose(Proposal { change, ..Proposal::default() }).await.unwrap_err();
    assert!(matches!(&error, TableStoreError::Refused(errors) if !errors.is_empty()), "{error}");
    assert!(fixture.handle.view().trunk("alpha").is_some());
    assert_eq!(fixture.handle.revision(), 1);
}

#[tokio::test]
async fn a_full_queue_refuses_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = Fixture::with(Options { queue: 2, ..Options::new(dir.path()) }).await.unwrap();
    let texts: Vec<String> = (0..5).map(|n| account(&format!("a{n}"))).collect();
    let (a, b, c, d, e) = tokio::join!(
        fixture.apply(&texts[0]),
        fixture.apply(&texts[1]),
        fixture.apply(&texts[2]),
        fixture.apply(&texts[3]),
        fixture.apply(&texts[4])
    );
    let results = [a, b, c, d, e];
    assert_eq!(results.iter().filter(|result| matches!(result, Err(TableStoreError::Busy))).count(), 3);
    assert_eq!(fixture.rows().accounts().len(), 2);
    fixture.apply(&texts[4]).await.expect("the queue is free again");
}

#[tokio::test]
async fn without_its_actor_nothing_changes_and_all_can_read() {
    let dir = tempfile::tempdir().unwrap();
    let (service, handle) = open(&Options::new(dir.path())).unwrap();
    let error = handle.propose(Proposal::default()).await.unwrap_err();
    assert!(matches!(error, TableStoreError::Stopped));
    assert_eq!(handle.revision(), 0);
    drop(service);
}
